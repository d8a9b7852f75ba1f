# Each comment below has a part of one refusal that the converter must print.
# refused: spec.rabbitmq.advancedConfig
# refused: spec.secretBackend
# refused: rabbitmq_stream
# refused: disk_free_limit.relative
# refused: listeners.tcp.default
# refused: an environment variable
# refused: limits.frame_size
# refused: template.spec.containers
apiVersion: rabbitmq.com/v1beta1
kind: RabbitmqCluster
metadata:
  name: legacy
spec:
  replicas: 0
  secretBackend:
    vault: {role: mq, defaultUserPath: secret/data/mq}
  override:
    statefulSet:
      spec:
        template:
          spec:
            containers: [{name: rabbitmq, env: [{name: TZ, value: UTC}]}]
  rabbitmq:
    additionalPlugins: [rabbitmq_stream]
    advancedConfig: "[{rabbit, [{credit_flow_default_credit, {800, 400}}]}]."
    additionalConfig: |
      disk_free_limit.relative = 1.5
      listeners.tcp.default = 5673
      default_pass = $(HOME)
      frame_max = 1
---
# refused: Federation abroad: not converted
apiVersion: rabbitmq.com/v1beta1
kind: Federation
metadata:
  name: abroad
spec:
  name: abroad
  uriSecret: {name: abroad}
  rabbitmqClusterReference: {name: post}
---
# refused: OperatorPolicy cap: not converted
apiVersion: rabbitmq.com/v1beta1
kind: OperatorPolicy
metadata:
  name: cap
spec:
  name: cap
  pattern: ".*"
  definition: {max-length: 1000}
  rabbitmqClusterReference: {name: post}
---
# refused: SuperStream tracks: not converted
apiVersion: rabbitmq.com/v1beta1
kind: SuperStream
metadata:
  name: tracks
spec:
  name: tracks
  partitions: 3
  rabbitmqClusterReference: {name: post}
---
# refused: SchemaReplication standby: not converted
apiVersion: rabbitmq.com/v1beta1
kind: SchemaReplication
metadata:
  name: standby
spec:
  upstreamSecret: {name: standby}
  rabbitmqClusterReference: {name: post}
---
# refused: x-recent-history
apiVersion: rabbitmq.com/v1beta1
kind: Exchange
metadata:
  name: recent
spec:
  name: recent
  type: x-recent-history
  rabbitmqClusterReference: {name: post}
---
# refused: connectionSecret
apiVersion: rabbitmq.com/v1beta1
kind: Queue
metadata:
  name: hosted
spec:
  name: hosted
  rabbitmqClusterReference: {connectionSecret: {name: hosted}}
---
# refused: spec.durabel
# refused: spec.deleteIfUnused
apiVersion: rabbitmq.com/v1beta1
kind: Queue
metadata:
  name: misspelt
spec:
  name: misspelt
  durabel: true
  deleteIfUnused: true
  rabbitmqClusterReference: {name: post}
---
# refused: spec.durable has the wrong type
apiVersion: rabbitmq.com/v1beta1
kind: Queue
metadata:
  name: quoted
spec:
  name: quoted
  durable: "true"
  rabbitmqClusterReference: {name: post}
---
# refused: the Queue 'elsewhere'
apiVersion: rabbitmq.com/v1beta1
kind: Binding
metadata:
  name: orphan
spec:
  source: amq.topic
  destination: elsewhere
  destinationType: queue
  rabbitmqClusterReference: {name: post}
---
# refused: spec.definition.max-lenght
apiVersion: rabbitmq.com/v1beta1
kind: Policy
metadata:
  name: limits
spec:
  name: limits
  pattern: ""
  definition: {max-lenght: 5, message-ttl: 1000}
  rabbitmqClusterReference: {name: post}
---
# refused: spec.tracing
# refused: spec.defaultQueueType
apiVersion: rabbitmq.com/v1beta1
kind: Vhost
metadata:
  name: traced
spec:
  name: traced
  tracing: true
  defaultQueueType: stream
  rabbitmqClusterReference: {name: post}
---
# refused: Secret 'sealed'
apiVersion: rabbitmq.com/v1beta1
kind: User
metadata:
  name: courier
spec:
  importCredentialsSecret: {name: sealed}
  rabbitmqClusterReference: {name: post}
---
# refused: the Secret of 'stranger'
apiVersion: rabbitmq.com/v1beta1
kind: Permission
metadata:
  name: stranger
spec:
  vhost: /
  user: stranger
  permissions: {read: ".*"}
  rabbitmqClusterReference: {name: post}
---
apiVersion: v1
kind: Secret
metadata:
  name: unescaped
stringData:
  srcUri: amqp://mover:planted/password@post
  destUri: amqp://
---
# refused: a percent-encoded login
apiVersion: rabbitmq.com/v1beta1
kind: Shovel
metadata:
  name: unescaped
spec:
  name: unescaped
  uriSecret: {name: unescaped}
  srcQueue: a
  destQueue: b
  rabbitmqClusterReference: {name: post}
