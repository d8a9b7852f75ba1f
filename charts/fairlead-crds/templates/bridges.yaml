apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  labels:
    app.kubernetes.io/part-of: fairlead
  name: bridges.fairlead.dev
spec:
  group: fairlead.dev
  names:
    categories:
    - fairlead
    kind: Bridge
    plural: bridges
    shortNames:
    - flbr
    singular: bridge
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .status.bridge.state
      name: State
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].status
      name: Ready
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].reason
      name: Reason
      type: string
    - jsonPath: .status.conditions[?(@.type=="Ready")].message
      name: Message
      priority: 1
      type: string
    - jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: >-
          A bridge that moves or copies messages between a Fairlead broker and another
          broker or virtual host
        properties:
          spec:
            description: |-
              The desired state of a bridge, which reads messages from a source and publishes them to a target. Each end is
              in this broker or in a remote broker.
            properties:
              adoptionPolicy:
                default: Adopt
                description: |-
                  What to do if the bridge already exists in the broker. `Adopt` updates the existing bridge from the
                  spec, but never deletes it. `Fail` leaves it unchanged and marks this resource as Degraded.
                enum:
                - Adopt
                - Fail
                type: string
              clusterRef:
                description: The BrokerCluster that runs the bridge. Immutable.
                properties:
                  name:
                    description: The name of the BrokerCluster.
                    maxLength: 63
                    minLength: 1
                    type: string
                  namespace:
                    description: |-
                      The namespace of the BrokerCluster. Defaults to the namespace of this resource. A BrokerCluster in another
                      namespace must list this resource's namespace in `spec.allowedNamespaces` or `spec.tenants`.
                    maxLength: 63
                    minLength: 1
                    nullable: true
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    type: string
                required:
                - name
                type: object
              consumerPriority:
                description: The priority of the bridge's consumer at the source.
                format: int32
                nullable: true
                type: integer
              copyStream:
                description: >-
                  If true, the source queue is a stream that is copied, with its offsets, into
                  the local target stream.
                nullable: true
                type: boolean
              deletionPolicy:
                description: |-
                  What happens to the bridge when this resource is deleted. `DeleteIfEmpty`, the default, waits until the
                  deletion loses no message, which means that its buffer queue, if it has one, is known to be empty.
                  `Delete` does not wait, and `Retain` keeps the bridge. The operator deletes the bridge only if it
                  created it.
                enum:
                - Delete
                - Retain
                - DeleteIfEmpty
                type: string
              from:
                description: "The source: a queue whose messages are moved, or an exchange whose messages are copied."
                properties:
                  address:
                    description: >-
                      In place of `queue` or `exchange`, an address of a remote whose `protocol` is
                      `1.0`.
                    maxLength: 255
                    minLength: 1
                    nullable: true
                    type: string
                  arguments:
                    description: The arguments with which `queue` is declared.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  buffer:
                    description: >-
                      The queue at the source that holds the messages of `exchange` until the bridge
                      has transferred them.
                    nullable: true
                    properties:
                      expiresMs:
                        description: >-
                          The time in milliseconds after which an unused buffer is deleted. Defaults to 7
                          days, and 0 means never.
                        format: int64
                        minimum: 0.0
                        nullable: true
                        type: integer
                      maxBytes:
                        description: >-
                          The size in bytes above which the oldest messages are dropped. Defaults to 1
                          GiB, and 0 means no limit.
                        format: int64
                        minimum: 0.0
                        nullable: true
                        type: integer
                      messageTtlMs:
                        description: >-
                          The time in milliseconds after which a message in the buffer expires. 0 means
                          never.
                        format: int64
                        minimum: 0.0
                        nullable: true
                        type: integer
                      queueType:
                        description: The type of a queue.
                        enum:
                        - classic
                        - quorum
                        nullable: true
                        type: string
                    type: object
                  declare:
                    description: If true, the bridge declares `queue` if it is missing.
                    nullable: true
                    type: boolean
                  exchange:
                    description: The exchange whose messages are copied. It requires either `keys` or `follow`.
                    maxLength: 255
                    minLength: 1
                    nullable: true
                    type: string
                  follow:
                    description: >-
                      If true, the bindings of the local target exchange select the messages of
                      `exchange`. Defaults to false.
                    type: boolean
                  keys:
                    description: The binding keys that select the messages of `exchange`.
                    items:
                      maxLength: 255
                      type: string
                    maxItems: 1000
                    minItems: 1
                    nullable: true
                    type: array
                  queue:
                    description: The queue whose messages are moved. Set either `queue` or `exchange`.
                    maxLength: 255
                    minLength: 1
                    nullable: true
                    type: string
                  remote:
                    description: |-
                      The broker that has the source. Without it, the source is local. A remote requires
                      `spec.bridges.allowedHosts` in the BrokerCluster.
                    nullable: true
                    properties:
                      caSecretName:
                        description: |-
                          The name of a Secret whose key `ca.crt` has the CA certificates that verify the remote. It needs the same
                          namespace and label as the Secret in `credentials`.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      certificateSecretName:
                        description: |-
                          The name of a Secret with a client certificate in `tls.crt` and its key in `tls.key`. It needs the same
                          namespace and label as the Secret in `credentials`.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      credentials:
                        description: The Secret with the user name and the password for the remote.
                        nullable: true
                        properties:
                          passwordKey:
                            default: password
                            description: The key of the password in the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                          secretName:
                            description: |-
                              The name of a Secret in the namespace of this resource. It must have the label `fairlead.dev/cluster` with
                              the name of the BrokerCluster in `clusterRef`.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          userKey:
                            default: username
                            description: The key of the user name in the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - secretName
                        type: object
                      heartbeatSeconds:
                        description: The heartbeat interval in seconds, from 1 to 600.
                        format: int32
                        maximum: 600.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                      protocol:
                        description: A version of AMQP.
                        enum:
                        - 0-9-1
                        - 0-10
                        - "1.0"
                        nullable: true
                        type: string
                      serverName:
                        description: >-
                          The name that the remote's certificate must have. Defaults to the host in the
                          URL.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      urls:
                        description: |-
                          The addresses of the remote's nodes, as `amqp://HOST:PORT/VHOST` or `amqps://HOST:PORT/VHOST`. A URL must
                          not contain a user, a password or query parameters.
                        items:
                          maxLength: 1024
                          type: string
                        maxItems: 16
                        minItems: 1
                        type: array
                        x-kubernetes-validations:
                        - message: "each URL must be amqp[s]://HOST:PORT/VHOST without a user, a password or query parameters: put the login into a Secret, and name it in credentials"
                          rule: self.all(address, address.matches('^amqps?://[^/@?#]+(/[^@?#]*)?$'))
                    required:
                    - urls
                    type: object
                  vhost:
                    description: The virtual host of a local source. Defaults to the virtual host of the bridge.
                    maxLength: 255
                    minLength: 1
                    nullable: true
                    type: string
                type: object
                x-kubernetes-validations:
                - message: set exactly one of queue and exchange, or an address
                  rule: "has(self.address) ? !has(self.queue) && !has(self.exchange) : has(self.queue) != has(self.exchange)"
                - message: "vhost is only for a local end: put the virtual host of a remote into its URLs"
                  rule: "!has(self.remote) || !has(self.vhost)"
                - message: declare requires queue
                  rule: "!has(self.declare) || has(self.queue)"
                - message: address requires a remote with the protocol 1.0
                  rule: "!has(self.address) || (has(self.remote) && has(self.remote.protocol) && self.remote.protocol == '1.0')"
                - message: "exchange requires exactly one of keys and follow: true"
                  rule: "!has(self.exchange) || has(self.keys) != (has(self.follow) && self.follow)"
                - message: keys, follow and buffer require exchange
                  rule: >-
                    has(self.exchange) || !(has(self.keys) || has(self.buffer) || (has(self.follow)
                    && self.follow))
              keepRoutingKey:
                description: >-
                  If true, messages enter the local target queue with their own exchange and
                  routing key.
                nullable: true
                type: boolean
              maxHops:
                description: The maximum number of bridges that may copy a message, from 1 to 255.
                format: int32
                maximum: 255.0
                minimum: 1.0
                nullable: true
                type: integer
              name:
                description: The name of the bridge in the broker. Defaults to `metadata.name`. Immutable.
                maxLength: 255
                minLength: 1
                nullable: true
                type: string
              paused:
                description: >-
                  If true, the bridge keeps its definition but transfers no messages. Defaults to
                  false.
                type: boolean
              prefetch:
                description: The maximum number of messages in flight, from 1 to 1000.
                format: int32
                maximum: 1000.0
                minimum: 1.0
                nullable: true
                type: integer
              skipBridgedQueues:
                description: |-
                  If true, a bridge from an exchange skips the queues that have their own bridge from the same remote, so
                  that they do not receive each message twice.
                nullable: true
                type: boolean
              to:
                description: "The target: a queue or an exchange."
                properties:
                  address:
                    description: >-
                      In place of `queue` or `exchange`, an address of a remote whose `protocol` is
                      `1.0`.
                    maxLength: 255
                    minLength: 1
                    nullable: true
                    type: string
                  arguments:
                    description: The arguments with which `queue` is declared.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  declare:
                    description: If true, the bridge declares `queue` if it is missing.
                    nullable: true
                    type: boolean
                  exchange:
                    description: >-
                      The exchange that receives the messages. The empty string is the default
                      exchange.
                    maxLength: 255
                    nullable: true
                    type: string
                  key:
                    description: The routing key for `exchange`. By default, each message keeps its routing key.
                    maxLength: 255
                    nullable: true
                    type: string
                  queue:
                    description: The queue that receives the messages. Set either `queue` or `exchange`.
                    maxLength: 255
                    minLength: 1
                    nullable: true
                    type: string
                  remote:
                    description: |-
                      The broker that has the target. Without it, the target is local. A remote requires
                      `spec.bridges.allowedHosts` in the BrokerCluster.
                    nullable: true
                    properties:
                      caSecretName:
                        description: |-
                          The name of a Secret whose key `ca.crt` has the CA certificates that verify the remote. It needs the same
                          namespace and label as the Secret in `credentials`.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      certificateSecretName:
                        description: |-
                          The name of a Secret with a client certificate in `tls.crt` and its key in `tls.key`. It needs the same
                          namespace and label as the Secret in `credentials`.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                        type: string
                      credentials:
                        description: The Secret with the user name and the password for the remote.
                        nullable: true
                        properties:
                          passwordKey:
                            default: password
                            description: The key of the password in the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                          secretName:
                            description: |-
                              The name of a Secret in the namespace of this resource. It must have the label `fairlead.dev/cluster` with
                              the name of the BrokerCluster in `clusterRef`.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([-.a-z0-9]*[a-z0-9])?$
                            type: string
                          userKey:
                            default: username
                            description: The key of the user name in the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - secretName
                        type: object
                      heartbeatSeconds:
                        description: The heartbeat interval in seconds, from 1 to 600.
                        format: int32
                        maximum: 600.0
                        minimum: 1.0
                        nullable: true
                        type: integer
                      protocol:
                        description: A version of AMQP.
                        enum:
                        - 0-9-1
                        - 0-10
                        - "1.0"
                        nullable: true
                        type: string
                      serverName:
                        description: >-
                          The name that the remote's certificate must have. Defaults to the host in the
                          URL.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      urls:
                        description: |-
                          The addresses of the remote's nodes, as `amqp://HOST:PORT/VHOST` or `amqps://HOST:PORT/VHOST`. A URL must
                          not contain a user, a password or query parameters.
                        items:
                          maxLength: 1024
                          type: string
                        maxItems: 16
                        minItems: 1
                        type: array
                        x-kubernetes-validations:
                        - message: "each URL must be amqp[s]://HOST:PORT/VHOST without a user, a password or query parameters: put the login into a Secret, and name it in credentials"
                          rule: self.all(address, address.matches('^amqps?://[^/@?#]+(/[^@?#]*)?$'))
                    required:
                    - urls
                    type: object
                  vhost:
                    description: The virtual host of a local target. Defaults to the virtual host of the bridge.
                    maxLength: 255
                    minLength: 1
                    nullable: true
                    type: string
                type: object
                x-kubernetes-validations:
                - message: set exactly one of queue and exchange, or an address
                  rule: "has(self.address) ? !has(self.queue) && !has(self.exchange) : has(self.queue) != has(self.exchange)"
                - message: "vhost is only for a local end: put the virtual host of a remote into its URLs"
                  rule: "!has(self.remote) || !has(self.vhost)"
                - message: declare requires queue
                  rule: "!has(self.declare) || has(self.queue)"
                - message: address requires a remote with the protocol 1.0
                  rule: "!has(self.address) || (has(self.remote) && has(self.remote.protocol) && self.remote.protocol == '1.0')"
                - message: key requires exchange
                  rule: "!has(self.key) || has(self.exchange)"
              trustUserId:
                description: If true, messages keep their user id. By default, the bridge removes it.
                nullable: true
                type: boolean
              vhost:
                default: /
                description: The virtual host of the bridge. Immutable.
                maxLength: 255
                minLength: 1
                type: string
              waitForRoom:
                description: >-
                  If true, messages wait until they fit under the length limits of the local
                  target queue.
                nullable: true
                type: boolean
              when:
                description: When a bridge moves the messages of a queue.
                enum:
                - always
                - consumers
                - once
                nullable: true
                type: string
            required:
            - clusterRef
            - from
            - to
            type: object
            x-kubernetes-validations:
            - message: "clusterRef cannot be changed: delete this resource and create it again"
              rule: self.clusterRef == oldSelf.clusterRef
            - message: "name cannot be changed: create a new resource and delete this one"
              rule: "(has(self.name) ? self.name : '') == (has(oldSelf.name) ? oldSelf.name : '')"
            - message: vhost cannot be changed
              rule: self.vhost == oldSelf.vhost
            - message: when must be always, unless from.queue is set
              rule: "!has(self.when) || self.when == 'always' || has(self.from.queue) || (self.when == 'consumers' && has(self.from.address))"
            - message: "when: consumers requires a local target queue: set to.queue without to.remote"
              rule: "!has(self.when) || self.when != 'consumers' || (has(self.to.queue) && !has(self.to.remote))"
            - message: "from.follow requires a local target exchange: set to.exchange without to.remote"
              rule: "!has(self.from.follow) || !self.from.follow || (has(self.to.exchange) && !has(self.to.remote))"
          status:
            default:
              observedGeneration: -1
            description: The observed state of the object in the broker.
            nullable: true
            properties:
              access:
                description: What a user may do.
                enum:
                - All
                - Listed
                - None
                - Adopted
                - Tenant
                nullable: true
                type: string
              binding:
                description: Users only. The Secret with the address, user name and password for clients.
                nullable: true
                properties:
                  authoritySha256:
                    description: >-
                      The SHA-256 hash of the CA certificate that was written to the Secret. It is
                      set only with TLS.
                    nullable: true
                    type: string
                  name:
                    description: The name of the Secret.
                    type: string
                  protocols:
                    description: The protocols other than AMQP whose ports were written to the Secret.
                    items:
                      description: A protocol that has its own ports only on request.
                      enum:
                      - mqtt
                      - stomp
                      type: string
                    type: array
                  resourceVersion:
                    description: >-
                      The resource version of the Secret from which the broker's current password was
                      taken.
                    nullable: true
                    type: string
                required:
                - name
                type: object
              bindings:
                description: |-
                  The bindings that the operator created for this resource. Each is deleted when it is removed from the
                  spec.
                items:
                  description: A binding to an exchange.
                  properties:
                    arguments:
                      description: The binding's arguments, which are mainly used with headers exchanges.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    routingKey:
                      default: ""
                      description: The binding key. For a topic exchange, this is a pattern.
                      maxLength: 255
                      type: string
                    source:
                      description: The exchange that messages come from.
                      maxLength: 255
                      minLength: 1
                      type: string
                  required:
                  - source
                  type: object
                type: array
              bridge:
                description: Bridges only. The bridge in the broker, once the operator has applied it.
                nullable: true
                properties:
                  secretVersions:
                    additionalProperties:
                      type: string
                    description: The resource versions of the Secrets whose content the broker has, by name.
                    type: object
                  state:
                    description: "The state at the last check: `starting`, `running`, `idle`, `blocked`, `retrying`, `paused` or `finished`."
                    type: string
                required:
                - state
                type: object
              conditions:
                default: []
                description: |-
                  The conditions Ready, Progressing and Degraded, and Reconciling or Stalled while one of them is true. A
                  tenant's resource also has QuotaReached while its virtual host is at a limit.
                items:
                  description: >-
                    Condition contains details for one aspect of the current state of this API
                    Resource.
                  properties:
                    lastTransitionTime:
                      description: >-
                        lastTransitionTime is the last time the condition transitioned from one status
                        to another. This should be when the underlying condition changed.  If that is not
                        known, then using the time when the API field changed is acceptable.
                      format: date-time
                      type: string
                    message:
                      description: >-
                        message is a human readable message indicating details about the transition.
                        This may be an empty string.
                      type: string
                    observedGeneration:
                      description: >-
                        observedGeneration represents the .metadata.generation that the condition was
                        set based upon. For instance, if .metadata.generation is currently 12, but the
                        .status.conditions[x].observedGeneration is 9, the condition is out of date with
                        respect to the current state of the instance.
                      format: int64
                      type: integer
                    reason:
                      description: >-
                        reason contains a programmatic identifier indicating the reason for the
                        condition's last transition. Producers of specific condition types may define expected
                        values and meanings for this field, and whether the values are considered a
                        guaranteed API. The value should be a CamelCase string. This field may not be empty.
                      type: string
                    status:
                      description: status of the condition, one of True, False, Unknown.
                      type: string
                    type:
                      description: type of condition in CamelCase or in foo.example.com/CamelCase.
                      type: string
                  required:
                  - lastTransitionTime
                  - message
                  - reason
                  - status
                  - type
                  type: object
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              created:
                default: false
                description: |-
                  True if the operator created the object in the broker. The operator never deletes an object that it
                  did not create.
                type: boolean
              hasLimits:
                description: >-
                  Users and Vhosts only. True if the operator has applied `spec.limits`, so it
                  removes the limits with that field.
                type: boolean
              hasTopicPermissions:
                description: >-
                  Users only. True if the operator has applied `spec.topicPermissions`, so it
                  removes them with that field.
                type: boolean
              observedGeneration:
                default: 0
                description: The generation of the spec that this status describes.
                format: int64
                type: integer
              restricted:
                description: |-
                  Users only. True if the spec has ever listed permissions. For a tenant's user, an empty list then
                  means no access instead of full access to the tenant's virtual hosts.
                type: boolean
              savedBindings:
                description: >-
                  The bindings that the operator has yet to restore after recreating the queue or
                  exchange.
                items:
                  description: A binding that is saved while its queue or exchange is recreated.
                  properties:
                    arguments:
                      description: The binding's arguments.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    destination:
                      description: The queue or exchange that receives the messages.
                      type: string
                    routingKey:
                      description: The binding key.
                      type: string
                    source:
                      description: The exchange that messages come from.
                      type: string
                    toExchange:
                      description: Whether the destination is an exchange.
                      type: boolean
                  required:
                  - arguments
                  - destination
                  - routingKey
                  - source
                  - toExchange
                  type: object
                type: array
              statistics:
                description: |-
                  Queues only. A recent sample of the queue's statistics. A large change is written at most once per minute,
                  and a small change at most once in 10 minutes.
                nullable: true
                properties:
                  consumers:
                    description: The number of consumers.
                    format: int64
                    type: integer
                  messages:
                    description: The number of ready and unacknowledged messages.
                    format: int64
                    type: integer
                  replicas:
                    description: >-
                      The replicas that are online and all replicas, as in `2/3`. A queue that is not
                      replicated has `1/1`.
                    type: string
                  sampledAt:
                    description: When the sample was taken.
                    format: date-time
                    type: string
                required:
                - consumers
                - messages
                - replicas
                - sampledAt
                type: object
              warnings:
                description: Warnings about settings that are valid but probably unintended.
                items:
                  type: string
                type: array
            type: object
        required:
        - spec
        title: Bridge
        type: object
    served: true
    storage: true
    subresources:
      status: {}
