apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  labels:
    app.kubernetes.io/part-of: fairlead
  name: vhosts.fairlead.dev
spec:
  group: fairlead.dev
  names:
    categories:
    - fairlead
    kind: Vhost
    plural: vhosts
    singular: vhost
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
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
        description: A virtual host of a Fairlead broker
        properties:
          spec:
            description: "A virtual host: a namespace of exchanges and queues inside a broker."
            properties:
              adoptionPolicy:
                default: Adopt
                description: What happens when the broker has one of that name already.
                enum:
                - Adopt
                - Fail
                type: string
              clusterRef:
                description: The broker that has it.
                properties:
                  name:
                    description: Its name.
                    maxLength: 63
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              deletionPolicy:
                default: DeleteIfEmpty
                description: >-
                  What happens to it when this object is deleted. It is empty when it has no
                  queues.
                enum:
                - Delete
                - Retain
                - DeleteIfEmpty
                type: string
              description:
                default: ""
                description: What it is for.
                maxLength: 1024
                type: string
              name:
                description: Its name in the broker; the object's own if it is not given.
                maxLength: 255
                minLength: 1
                nullable: true
                type: string
            required:
            - clusterRef
            type: object
            x-kubernetes-validations:
            - message: clusterRef cannot be changed
              rule: self.clusterRef.name == oldSelf.clusterRef.name
            - message: "name cannot be changed: make a new object, and delete this one"
              rule: "(has(self.name) ? self.name : '') == (has(oldSelf.name) ? oldSelf.name : '')"
          status:
            description: How something that a broker has is.
            nullable: true
            properties:
              access:
                description: What a user may do.
                enum:
                - All
                - Listed
                - None
                - Adopted
                nullable: true
                type: string
              binding:
                description: The Secret that clients take address, name and password from (users only).
                nullable: true
                properties:
                  authoritySha256:
                    description: "If it is for TLS: the SHA-256 of the authority that was written into it."
                    nullable: true
                    type: string
                  name:
                    description: Its name.
                    type: string
                  resourceVersion:
                    description: Its version whose password the broker has.
                    nullable: true
                    type: string
                required:
                - name
                type: object
              bindings:
                description: The bindings that this object made; one that leaves the spec is deleted.
                items:
                  description: A binding to an exchange.
                  properties:
                    arguments:
                      description: Arguments, for a headers exchange above all.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    routingKey:
                      default: ""
                      description: The routing key, or for a topic exchange its pattern.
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
              conditions:
                default: []
                description: Ready, Progressing and Degraded.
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
                description: >-
                  Whether the operator made it in the broker. What was there before is never
                  deleted.
                type: boolean
              observedGeneration:
                default: 0
                description: The generation of the spec that this is about.
                format: int64
                type: integer
              restricted:
                description: >-
                  Whether its spec has ever listed permissions. An empty list then means none,
                  not all (users only).
                type: boolean
              savedBindings:
                description: >-
                  Bindings that are still to be restored, after the queue or exchange was created
                  again.
                items:
                  description: A binding of a queue or an exchange that is created again.
                  properties:
                    arguments:
                      description: The arguments.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                    destination:
                      description: The queue or exchange that they go to.
                      type: string
                    routingKey:
                      description: The routing key.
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
              warnings:
                description: What is accepted, but is probably not meant so.
                items:
                  type: string
                type: array
            type: object
        required:
        - spec
        title: Vhost
        type: object
    served: true
    storage: true
    subresources:
      status: {}
