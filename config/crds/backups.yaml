apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  labels:
    app.kubernetes.io/part-of: fairlead
  name: backups.fairlead.dev
spec:
  group: fairlead.dev
  names:
    categories:
    - fairlead
    kind: Backup
    plural: backups
    shortNames:
    - flb
    singular: backup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - jsonPath: .spec.schedule
      name: Schedule
      type: string
    - jsonPath: .status.lastBackup.name
      name: Last-Backup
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
        description: A backup of a BrokerCluster, which is taken once or on a schedule
        properties:
          spec:
            description: The desired backups of a BrokerCluster.
            properties:
              clusterRef:
                description: The BrokerCluster, in the same namespace, to back up. Immutable.
                properties:
                  name:
                    description: The name of the BrokerCluster.
                    maxLength: 63
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              keep:
                description: |-
                  How many backups of this resource to keep. Older ones are deleted after each successful backup. By default,
                  all are kept. Backups with another data id, such as those from before a loss of the volumes, are never deleted.
                format: int32
                maximum: 10000.0
                minimum: 1.0
                nullable: true
                type: integer
              schedule:
                description: |-
                  When to take backups, in the format of a CronJob, such as `0 3 * * *`. Without a schedule, one backup is
                  taken immediately.
                maxLength: 255
                minLength: 1
                nullable: true
                type: string
              serviceAccountName:
                description: The service account of the backup's pod, for IRSA or EKS Pod Identity.
                maxLength: 253
                minLength: 1
                nullable: true
                type: string
              storage:
                description: Where the backups are stored. Deleting this resource does not delete them.
                properties:
                  s3:
                    description: A bucket of Amazon S3 or of a compatible server.
                    nullable: true
                    properties:
                      bucket:
                        description: The name of the bucket, which must exist.
                        maxLength: 255
                        pattern: ^[A-Za-z0-9][-._A-Za-z0-9]*$
                        type: string
                      caSecretName:
                        description: >-
                          The name of a Secret with the key `ca.crt`, if the server's certificate is from
                          a private CA.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                      endpoint:
                        description: >-
                          The URL of the server, if it is not Amazon S3. With `http://`, the backup is
                          sent unencrypted.
                        maxLength: 1024
                        nullable: true
                        pattern: ^https?://
                        type: string
                      prefix:
                        default: ""
                        description: >-
                          The path within the bucket, such as `shop/broker`. Use another one for each
                          BrokerCluster.
                        maxLength: 512
                        pattern: ^[-._/A-Za-z0-9]*$
                        type: string
                      region:
                        description: The region of the bucket, such as `eu-west-1`.
                        maxLength: 64
                        minLength: 1
                        nullable: true
                        type: string
                      secretName:
                        description: |-
                          The name of a Secret with the keys `AWS_ACCESS_KEY_ID` and `AWS_SECRET_ACCESS_KEY`. Without it, the pod
                          needs a service account with IRSA or EKS Pod Identity.
                        maxLength: 253
                        minLength: 1
                        nullable: true
                        type: string
                    required:
                    - bucket
                    type: object
                  volume:
                    description: A persistent volume.
                    nullable: true
                    properties:
                      claimName:
                        description: The name of a PersistentVolumeClaim in the same namespace.
                        maxLength: 253
                        minLength: 1
                        type: string
                      path:
                        default: ""
                        description: >-
                          The directory within the volume, such as `broker`. Use another one for each
                          BrokerCluster.
                        maxLength: 512
                        pattern: ^([A-Za-z0-9][-._A-Za-z0-9]*/?)*$
                        type: string
                    required:
                    - claimName
                    type: object
                type: object
                x-kubernetes-validations:
                - message: storage needs exactly one of s3 and volume
                  rule: has(self.s3) != has(self.volume)
              suspend:
                default: false
                description: If true, the schedule starts no backups.
                type: boolean
              timeZone:
                description: The time zone of the schedule, such as `Europe/Berlin`. Defaults to UTC.
                maxLength: 64
                minLength: 1
                nullable: true
                type: string
              timeoutSeconds:
                default: 21600
                description: How many seconds a backup may take, including its retries.
                format: int32
                minimum: 10.0
                type: integer
            required:
            - clusterRef
            - storage
            type: object
            x-kubernetes-validations:
            - message: "clusterRef cannot be changed: delete this resource and create it again"
              rule: self.clusterRef == oldSelf.clusterRef
            - message: "schedule cannot be added or removed: create another Backup, or set suspend"
              rule: has(self.schedule) == has(oldSelf.schedule)
            - message: timeZone and suspend require a schedule
              rule: has(self.schedule) || !has(self.timeZone) && !self.suspend
          status:
            default:
              observedGeneration: -1
            description: The observed state of the backups.
            nullable: true
            properties:
              conditions:
                default: []
                description: |-
                  The conditions Ready, Progressing and Degraded, and Reconciling or Stalled while one of them is true. Ready is
                  true if the most recent backup has succeeded, or if a schedule waits for its first backup.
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
              lastBackup:
                description: The most recent complete backup.
                nullable: true
                properties:
                  bytes:
                    description: The size of the backup in bytes.
                    format: int64
                    type: integer
                  name:
                    description: The name of the backup in its storage.
                    type: string
                  startedAt:
                    description: When the backup began. It contains every message that was confirmed before.
                    format: date-time
                    type: string
                  verified:
                    description: Whether the stored backup was read back and checked as a restore would check it.
                    nullable: true
                    type: boolean
                required:
                - bytes
                - name
                - startedAt
                type: object
              observedGeneration:
                default: 0
                description: The generation of the spec that this status describes.
                format: int64
                type: integer
            type: object
        required:
        - spec
        title: Backup
        type: object
        x-kubernetes-validations:
        - message: >-
            metadata.name must have 1 to 45 characters from a-z, 0-9 and '-', because it
            becomes part of the names of Jobs
          rule: self.metadata.name.matches('^[a-z0-9]([-a-z0-9]{0,43}[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      status: {}
