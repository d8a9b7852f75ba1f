apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  labels:
    app.kubernetes.io/part-of: fairlead
  name: users.fairlead.dev
spec:
  group: fairlead.dev
  names:
    categories:
    - fairlead
    kind: User
    plural: users
    singular: user
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .status.binding.name
      name: Secret
      type: string
    - jsonPath: .status.access
      name: Access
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
        description: A user of a Fairlead broker, and a Secret for those who log in as it
        properties:
          spec:
            description: >-
              A user. Its Secret `NAME-binding` has what a client needs to connect, in the
              layout of Service Binding.
            properties:
              access:
                description: What a user without entries in `permissions` may do.
                enum:
                - All
                - None
                nullable: true
                type: string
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
                default: Delete
                description: What happens to it when this object is deleted.
                enum:
                - Delete
                - Retain
                type: string
              name:
                description: |-
                  Its name in the broker; the object's own if it is not given. For a service account it is
                  system:serviceaccount:NAMESPACE:NAME.
                maxLength: 255
                minLength: 1
                nullable: true
                type: string
              permissions:
                default: []
                description: |-
                  What it may do, by virtual host. Clients are told to use the first. A user that has never had an entry here
                  may do everything in every virtual host, unless access says otherwise.
                items:
                  description: "What a user may do in a virtual host: regular expressions for names of exchanges and queues."
                  properties:
                    configure:
                      default: ""
                      description: What it may make and delete.
                      maxLength: 4096
                      type: string
                    read:
                      default: ""
                      description: What it may consume from.
                      maxLength: 4096
                      type: string
                    vhost:
                      default: /
                      description: The virtual host.
                      maxLength: 255
                      minLength: 1
                      type: string
                    write:
                      default: ""
                      description: What it may publish to.
                      maxLength: 4096
                      type: string
                  type: object
                maxItems: 100
                type: array
                x-kubernetes-validations:
                - message: two entries have the same vhost
                  rule: self.all(a, self.exists_one(b, a.vhost == b.vhost))
              tags:
                default: []
                description: "What it may do in management: administrator, policymaker, monitoring, management."
                items:
                  maxLength: 64
                  minLength: 1
                  type: string
                maxItems: 16
                type: array
            required:
            - clusterRef
            type: object
            x-kubernetes-validations:
            - message: clusterRef cannot be changed
              rule: self.clusterRef.name == oldSelf.clusterRef.name
            - message: "name cannot be changed: make a new object, and delete this one"
              rule: "(has(self.name) ? self.name : '') == (has(oldSelf.name) ? oldSelf.name : '')"
            - message: "access is for a user without permissions: expected one of them"
              rule: "!has(self.access) || !has(self.permissions) || size(self.permissions) == 0"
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
        title: User
        type: object
    served: true
    storage: true
    subresources:
      status: {}
