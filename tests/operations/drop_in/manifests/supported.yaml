# A parcel service, in the forms of RabbitMQ's operators. Everything here converts.
apiVersion: rabbitmq.com/v1beta1
kind: RabbitmqCluster
metadata:
  name: post
  annotations:
    rabbitmq.com/topology-allowed-namespaces: billing,returns
spec:
  replicas: 1
  image: rabbitmq:4.1-management
  persistence: {storage: 1Gi}
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 512Mi}
  service:
    annotations: {example.org/team: logistics}
  affinity:
    podAntiAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        - topologyKey: kubernetes.io/hostname
          labelSelector:
            matchExpressions:
              - {key: app.kubernetes.io/name, operator: In, values: [post]}
  override:
    statefulSet:
      spec:
        template:
          metadata:
            labels: {team: logistics}
          spec:
            containers: []
            nodeSelector: {kubernetes.io/os: linux}
  rabbitmq:
    additionalPlugins: [rabbitmq_mqtt, rabbitmq_shovel]
    additionalConfig: |
      default_user = postmaster
      default_pass = first-class
      channel_max = 300
      consumer_timeout = 600000
      vm_memory_high_watermark.relative = 0.4
      cluster_partition_handling = pause_minority
---
apiVersion: rabbitmq.com/v1beta1
kind: Vhost
metadata:
  name: parcels
spec:
  name: parcels
  limits: {connections: 40, queues: -1}
  rabbitmqClusterReference: {name: post}
---
apiVersion: rabbitmq.com/v1beta1
kind: Vhost
metadata:
  name: archive
spec:
  name: archive
  defaultQueueType: quorum
  deletionPolicy: retain
  rabbitmqClusterReference: {name: post}
---
apiVersion: rabbitmq.com/v1beta1
kind: Exchange
metadata:
  name: scans
spec:
  vhost: parcels
  name: scans
  type: topic
  durable: true
  arguments: {alternate-exchange: strays}
  rabbitmqClusterReference: {name: post}
---
apiVersion: rabbitmq.com/v1beta1
kind: Exchange
metadata:
  name: strays
spec:
  vhost: parcels
  name: strays
  type: fanout
  durable: true
  rabbitmqClusterReference: {name: post}
---
apiVersion: rabbitmq.com/v1beta1
kind: Exchange
metadata:
  name: customs
spec:
  vhost: parcels
  name: customs
  type: headers
  rabbitmqClusterReference: {name: post}
---
apiVersion: rabbitmq.com/v1beta1
kind: Queue
metadata:
  name: sorting
  labels: {team: logistics}
spec:
  vhost: parcels
  name: Sorting.Zürich
  type: quorum
  durable: true
  arguments:
    x-delivery-limit: 4
    x-max-length-bytes: 5000000000
  rabbitmqClusterReference: {name: post}
---
apiVersion: rabbitmq.com/v1beta1
kind: Queue
metadata:
  name: inspections
spec:
  vhost: parcels
  name: inspections
  rabbitmqClusterReference: {name: post}
---
apiVersion: rabbitmq.com/v1beta1
kind: Queue
metadata:
  name: history
spec:
  vhost: parcels
  name: history
  type: stream
  durable: true
  arguments: {x-max-age: 7D}
  rabbitmqClusterReference: {name: post}
---
apiVersion: rabbitmq.com/v1beta1
kind: Queue
metadata:
  name: delivered
spec:
  vhost: archive
  name: delivered
  durable: true
  deleteIfEmpty: true
  rabbitmqClusterReference: {name: post}
---
apiVersion: rabbitmq.com/v1beta1
kind: Binding
metadata:
  name: sorting
spec:
  vhost: parcels
  source: scans
  destination: Sorting.Zürich
  destinationType: queue
  routingKey: "ch.#"
  rabbitmqClusterReference: {name: post}
---
apiVersion: rabbitmq.com/v1beta1
kind: Binding
metadata:
  name: customs
spec:
  vhost: parcels
  source: scans
  destination: customs
  destinationType: exchange
  routingKey: "*.import"
  rabbitmqClusterReference: {name: post}
---
apiVersion: rabbitmq.com/v1beta1
kind: Binding
metadata:
  name: inspections
spec:
  vhost: parcels
  source: customs
  destination: inspections
  destinationType: queue
  arguments: {x-match: all, country: "no", postcode: "0150"}
  rabbitmqClusterReference: {name: post}
---
apiVersion: rabbitmq.com/v1beta1
kind: Policy
metadata:
  name: short-lived
spec:
  vhost: parcels
  name: short-lived
  pattern: ^inspections$
  applyTo: classic_queues
  priority: 2
  definition: {message-ttl: 3600000, dead-letter-exchange: strays}
  rabbitmqClusterReference: {name: post}
---
apiVersion: v1
kind: Secret
metadata:
  name: scanner-login
data:
  username: aGFuZGhlbGQ=
  password: YmVlcC1iZWVw
---
apiVersion: rabbitmq.com/v1beta1
kind: User
metadata:
  name: scanner
spec:
  importCredentialsSecret: {name: scanner-login}
  limits: {connections: 10, channels: 20}
  rabbitmqClusterReference: {name: post}
---
apiVersion: rabbitmq.com/v1beta1
kind: User
metadata:
  name: auditor
spec:
  tags: [monitoring]
  rabbitmqClusterReference: {name: post}
---
apiVersion: rabbitmq.com/v1beta1
kind: Permission
metadata:
  name: scanner
spec:
  vhost: parcels
  user: handheld
  permissions: {write: ^scans$, read: ".*"}
  rabbitmqClusterReference: {name: post}
---
apiVersion: rabbitmq.com/v1beta1
kind: Permission
metadata:
  name: scanner-archive
spec:
  vhost: archive
  userReference: {name: scanner}
  permissions: {read: ^delivered$}
  rabbitmqClusterReference: {name: post}
---
apiVersion: rabbitmq.com/v1beta1
kind: TopicPermission
metadata:
  name: scanner
spec:
  vhost: parcels
  userReference: {name: scanner}
  permissions: {exchange: scans, write: '^ch\.'}
  rabbitmqClusterReference: {name: post}
---
apiVersion: v1
kind: Secret
metadata:
  name: local-uris
stringData:
  srcUri: amqp:///parcels
  destUri: amqp:///archive
---
apiVersion: rabbitmq.com/v1beta1
kind: Shovel
metadata:
  name: archiver
spec:
  vhost: parcels
  name: archiver
  uriSecret: {name: local-uris}
  srcExchange: scans
  srcExchangeKey: "#"
  destQueue: delivered
  ackMode: on-confirm
  rabbitmqClusterReference: {name: post}
---
apiVersion: v1
kind: Secret
metadata:
  name: depot-uris
stringData:
  srcUri: amqp://postmaster:first%2Dclass@post-new/%2F
  destUri: amqp:///parcels
---
apiVersion: rabbitmq.com/v1beta1
kind: Shovel
metadata:
  name: depot
spec:
  vhost: parcels
  name: depot
  uriSecret: {name: depot-uris}
  srcQueue: outbound
  srcPrefetchCount: 50
  destExchange: scans
  destExchangeKey: ch.depot
  rabbitmqClusterReference: {name: post}
