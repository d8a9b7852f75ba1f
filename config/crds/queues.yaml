apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  labels:
    app.kubernetes.io/part-of: fairlead
  name: queues.fairlead.dev
spec:
  group: fairlead.dev
  names:
    categories:
    - fairlead
    kind: Queue
    plural: queues
    shortNames:
    - flq
    singular: queue
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .status.statistics.messages
      name: Messages
      type: string
    - jsonPath: .status.statistics.consumers
      name: Consumers
      type: string
    - jsonPath: .status.statistics.replicas
      name: Replicas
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
        description: A queue of a Fairlead broker, with its bindings
        properties:
          spec:
            description: The desired state of a queue, which stores messages until they are consumed.
            properties:
              adoptionPolicy:
                default: Adopt
                description: |-
                  What to do if the queue already exists in the broker. `Adopt` uses the existing queue and never
                  deletes it. `Fail` leaves it unchanged and marks this resource as Degraded.
                enum:
                - Adopt
                - Fail
                type: string
              arguments:
                default: {}
                description: The queue's arguments, such as `x-max-length` or `x-dead-letter-exchange`.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              autoDelete:
                default: false
                description: If true, the queue is deleted when its last consumer is cancelled.
                type: boolean
              bindings:
                default: []
                description: The bindings through which the queue receives messages from exchanges.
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
                maxItems: 1000
                type: array
              clusterRef:
                description: The BrokerCluster that hosts the queue. Immutable.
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
              deletionPolicy:
                default: DeleteIfEmpty
                description: |-
                  What happens to the queue when this resource is deleted. `Delete` deletes the queue and its messages.
                  `DeleteIfEmpty` waits until the queue is empty and no delayed message depends on it, and this resource
                  remains until then. `Retain` keeps the queue. The operator deletes only a queue that it created.
                enum:
                - Delete
                - Retain
                - DeleteIfEmpty
                type: string
              durable:
                default: true
                description: If true, the queue and its persistent messages survive a broker restart.
                type: boolean
              messageAgeWarningSeconds:
                description: |-
                  The broker warns when the oldest ready message has waited for longer than this. A change needs no
                  `updatePolicy`, and keeps the messages. This field overrides the argument `x-message-age-warning`.
                format: int32
                maximum: 315360000.0
                minimum: 1.0
                nullable: true
                type: integer
              name:
                description: The name of the queue in the broker. Defaults to `metadata.name`. Immutable.
                maxLength: 255
                minLength: 1
                nullable: true
                type: string
              paused:
                description: |-
                  If true, the queue delivers no messages, and if false, it is resumed. Without this field, the operator
                  leaves the state alone, so that it does not undo a pause from the console or the command line.
                nullable: true
                type: boolean
              updatePolicy:
                default: Fail
                description: |-
                  What to do if the queue exists with different properties. `Fail` leaves it unchanged and marks this
                  resource as Degraded. `Recreate` deletes and recreates the queue, and its messages are lost.
                  `RecreateIfEmpty` recreates the queue only when it is empty. The operator recreates only a queue that
                  it created. `InPlace` changes the arguments that also have a policy key, and keeps messages and
                  consumers. If that would remove messages, it needs `deletionPolicy: Delete` and a queue that the
                  operator created.
                enum:
                - Fail
                - Recreate
                - RecreateIfEmpty
                - InPlace
                type: string
              vhost:
                default: /
                description: The virtual host of the queue. Immutable.
                maxLength: 255
                minLength: 1
                type: string
            required:
            - clusterRef
            type: object
            x-kubernetes-validations:
            - message: "clusterRef cannot be changed: delete this resource and create it again"
              rule: self.clusterRef == oldSelf.clusterRef
            - message: "name cannot be changed: create a new resource and delete this one"
              rule: "(has(self.name) ? self.name : '') == (has(oldSelf.name) ? oldSelf.name : '')"
            - message: vhost cannot be changed
              rule: self.vhost == oldSelf.vhost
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
        title: Queue
        type: object
    served: true
    storage: true
    subresources:
      status: {}
