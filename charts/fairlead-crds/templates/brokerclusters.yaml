apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    helm.sh/resource-policy: keep
  labels:
    app.kubernetes.io/part-of: fairlead
  name: brokerclusters.fairlead.dev
spec:
  group: fairlead.dev
  names:
    categories:
    - fairlead
    kind: BrokerCluster
    plural: brokerclusters
    shortNames:
    - flc
    singular: brokercluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - jsonPath: .spec.replicas
      name: Replicas
      type: string
    - jsonPath: .status.readyReplicas
      name: Ready-Replicas
      type: string
    - jsonPath: .status.conditions[?(@.type=="QuorumHealthy")].status
      name: Quorum
      type: string
    - jsonPath: .status.version
      name: Version
      type: string
    - jsonPath: .status.endpoints.amqp
      name: AMQP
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
          A Fairlead broker or a cluster of brokers, with its volumes, Services and
          configuration
        properties:
          spec:
            description: The desired state of a broker and of its Kubernetes objects.
            properties:
              acceptDataLoss:
                description: |-
                  The lost volumes whose messages you give up. The operator then replaces the member of a cluster, or stops
                  reporting the loss of a single broker's volume or of all volumes of a cluster. Each entry has the form `POD/ID`,
                  or `NAME/ID` for all volumes, and the condition `Degraded` names the required entries. An entry applies to one
                  loss only, so it has no effect on a later one.
                items:
                  maxLength: 80
                  pattern: ^[-a-z0-9]+/[0-9a-f]{16}$
                  type: string
                maxItems: 16
                type: array
              allowedNamespaces:
                description: |-
                  The other namespaces whose resources may refer to this BrokerCluster, or `*` for all. Such resources can
                  create administrators and use every queue, so list only namespaces that you trust with the whole broker.
                items:
                  maxLength: 63
                  pattern: ^(\*|[a-z0-9]([-a-z0-9]*[a-z0-9])?)$
                  type: string
                maxItems: 256
                type: array
              blockEvictions:
                description: |-
                  If true, a PodDisruptionBudget forbids all evictions, so `kubectl drain` waits until you delete the pod
                  yourself. By default, a single broker can be evicted at any time, and a cluster one pod at a time.
                type: boolean
              bridges:
                description: Restrictions for the broker's bridges.
                nullable: true
                properties:
                  allowedHosts:
                    description: |-
                      The remotes that bridges may connect to, as `HOST:PORT`. `HOST` is a DNS name, `*.SUFFIX`, an IP address or
                      a CIDR network, with IPv6 in brackets. `PORT` is a number or `*`. If the list is empty, which is the default,
                      the operator refuses every Bridge that has a remote.
                    items:
                      maxLength: 261
                      pattern: ^([-_.*/A-Za-z0-9]+|\[[:./0-9A-Fa-f]+\](/[0-9]{1,3})?):(\*|[0-9]{1,5})$
                      type: string
                    maxItems: 256
                    type: array
                type: object
              config:
                default: {}
                description: |-
                  The broker's configuration, with the keys of broker.yaml. Most changes take effect within seconds.
                  `status.configuration.waitingForRestart` lists the changes that need a restart.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              encryptLinks:
                description: |-
                  Whether the traffic between the pods of a cluster is encrypted, with certificates that the operator issues and
                  renews. If it is not set, a new cluster is encrypted, and an existing one stays as it is. A change restarts each
                  pod twice, one at a time.
                nullable: true
                type: boolean
              externalService:
                description: |-
                  A second Service, `NAME-external`, with only the ports of AMQP and of `protocols`. Use it for clients outside
                  Kubernetes, so that the HTTP ports stay inside.
                nullable: true
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    default: {}
                    description: Annotations for the Service, for example to configure a cloud load balancer.
                    type: object
                  loadBalancerClass:
                    description: >-
                      The load balancer implementation to use, if there are several. Requires the
                      type `LoadBalancer`.
                    maxLength: 253
                    nullable: true
                    type: string
                  overlay:
                    description: >-
                      A part of a Service, with `metadata` and `spec`, that is merged into the
                      Service. Ports are merged by name.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  type:
                    default: LoadBalancer
                    description: The type of the Service.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
                x-kubernetes-validations:
                - message: loadBalancerClass requires the type LoadBalancer
                  rule: "!has(self.loadBalancerClass) || self.type == 'LoadBalancer'"
                - message: "loadBalancerClass cannot be changed while the type is LoadBalancer: set the type to ClusterIP first"
                  rule: "self.type != 'LoadBalancer' || oldSelf.type != 'LoadBalancer' || (has(self.loadBalancerClass) ? self.loadBalancerClass : '') == (has(oldSelf.loadBalancerClass) ? oldSelf.loadBalancerClass : '')"
              image:
                description: |-
                  The broker's container image. If it is not set, the broker keeps the image that was the operator's
                  default when the BrokerCluster was created, so upgrading the operator does not restart the broker.
                maxLength: 1024
                nullable: true
                type: string
              imagePullPolicy:
                default: IfNotPresent
                description: The pull policy for the broker's image.
                enum:
                - Always
                - IfNotPresent
                - Never
                type: string
              imagePullSecrets:
                default: []
                description: The Secrets with credentials for the image registry.
                items:
                  description: >-
                    LocalObjectReference contains enough information to let you locate the
                    referenced object inside the same namespace.
                  properties:
                    name:
                      description: "Name of the referent. This field is effectively required, but due to backwards compatibility is allowed to be empty. Instances of this type with an empty value here are almost certainly wrong. More info: https://kubernetes.io/docs/concepts/overview/working-with-objects/names/#names"
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 16
                type: array
              monitoring:
                default:
                  podMonitor: true
                description: How Prometheus discovers the broker's metrics.
                properties:
                  annotations:
                    description: |-
                      Whether the pods have `prometheus.io` scrape annotations. Defaults to the chart value
                      `monitoring.annotations`. Changing this field restarts the brokers.
                    nullable: true
                    type: boolean
                  labels:
                    additionalProperties:
                      type: string
                    description: >-
                      Labels for the PodMonitor, in addition to the chart value
                      `monitoring.podMonitorLabels`.
                    type: object
                  podMonitor:
                    default: true
                    description: >-
                      If true, the operator creates a PodMonitor, provided that the PodMonitor CRD is
                      installed.
                    type: boolean
                type: object
              networkPolicy:
                default: true
                description: |-
                  If true, a cluster gets a NetworkPolicy that restricts port 5680 to its own pods and allows the client ports
                  from everywhere. Set it to false if your own policies restrict the clients.
                type: boolean
              placement:
                default:
                  nodeSelector: {}
                  tolerations: []
                  topologySpreadConstraints: []
                description: |-
                  Scheduling constraints for the brokers' pods. Without `affinity.podAntiAffinity`, the pods of a cluster
                  prefer different nodes and zones.
                properties:
                  affinity:
                    description: The pod's affinity and anti-affinity rules.
                    nullable: true
                    properties:
                      nodeAffinity:
                        description: Describes node affinity scheduling rules for the pod.
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: >-
                              The scheduler will prefer to schedule pods to nodes that satisfy the affinity
                              expressions specified by this field, but it may choose a node that violates one or
                              more of the expressions. The node that is most preferred is the one with the
                              greatest sum of weights, i.e. for each node that meets all of the scheduling
                              requirements (resource request, requiredDuringScheduling affinity expressions, etc.),
                              compute a sum by iterating through the elements of this field and adding "weight"
                              to the sum if the node matches the corresponding matchExpressions; the node(s)
                              with the highest sum are the most preferred.
                            items:
                              description: >-
                                An empty preferred scheduling term matches all objects with implicit weight 0
                                (i.e. it's a no-op). A null preferred scheduling term matches no objects (i.e. is
                                also a no-op).
                              properties:
                                preference:
                                  description: A node selector term, associated with the corresponding weight.
                                  properties:
                                    matchExpressions:
                                      description: A list of node selector requirements by node's labels.
                                      items:
                                        description: >-
                                          A node selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: >-
                                              Represents a key's relationship to a set of values. Valid operators are In,
                                              NotIn, Exists, DoesNotExist. Gt, and Lt.
                                            type: string
                                          values:
                                            description: >-
                                              An array of string values. If the operator is In or NotIn, the values array
                                              must be non-empty. If the operator is Exists or DoesNotExist, the values array must
                                              be empty. If the operator is Gt or Lt, the values array must have a single
                                              element, which will be interpreted as an integer. This array is replaced during a
                                              strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchFields:
                                      description: A list of node selector requirements by node's fields.
                                      items:
                                        description: >-
                                          A node selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: >-
                                              Represents a key's relationship to a set of values. Valid operators are In,
                                              NotIn, Exists, DoesNotExist. Gt, and Lt.
                                            type: string
                                          values:
                                            description: >-
                                              An array of string values. If the operator is In or NotIn, the values array
                                              must be non-empty. If the operator is Exists or DoesNotExist, the values array must
                                              be empty. If the operator is Gt or Lt, the values array must have a single
                                              element, which will be interpreted as an integer. This array is replaced during a
                                              strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                  type: object
                                weight:
                                  description: >-
                                    Weight associated with matching the corresponding nodeSelectorTerm, in the
                                    range 1-100.
                                  format: int32
                                  type: integer
                              required:
                              - preference
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: >-
                              If the affinity requirements specified by this field are not met at scheduling
                              time, the pod will not be scheduled onto the node. If the affinity requirements
                              specified by this field cease to be met at some point during pod execution (e.g.
                              due to an update), the system may or may not try to eventually evict the pod from
                              its node.
                            properties:
                              nodeSelectorTerms:
                                description: Required. A list of node selector terms. The terms are ORed.
                                items:
                                  description: >-
                                    A null or empty node selector term matches no objects. The requirements of them
                                    are ANDed. The TopologySelectorTerm type implements a subset of the
                                    NodeSelectorTerm.
                                  properties:
                                    matchExpressions:
                                      description: A list of node selector requirements by node's labels.
                                      items:
                                        description: >-
                                          A node selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: >-
                                              Represents a key's relationship to a set of values. Valid operators are In,
                                              NotIn, Exists, DoesNotExist. Gt, and Lt.
                                            type: string
                                          values:
                                            description: >-
                                              An array of string values. If the operator is In or NotIn, the values array
                                              must be non-empty. If the operator is Exists or DoesNotExist, the values array must
                                              be empty. If the operator is Gt or Lt, the values array must have a single
                                              element, which will be interpreted as an integer. This array is replaced during a
                                              strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchFields:
                                      description: A list of node selector requirements by node's fields.
                                      items:
                                        description: >-
                                          A node selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: The label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: >-
                                              Represents a key's relationship to a set of values. Valid operators are In,
                                              NotIn, Exists, DoesNotExist. Gt, and Lt.
                                            type: string
                                          values:
                                            description: >-
                                              An array of string values. If the operator is In or NotIn, the values array
                                              must be non-empty. If the operator is Exists or DoesNotExist, the values array must
                                              be empty. If the operator is Gt or Lt, the values array must have a single
                                              element, which will be interpreted as an integer. This array is replaced during a
                                              strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                  type: object
                                type: array
                            required:
                            - nodeSelectorTerms
                            type: object
                        type: object
                      podAffinity:
                        description: >-
                          Describes pod affinity scheduling rules (e.g. co-locate this pod in the same
                          node, zone, etc. as some other pod(s)).
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: >-
                              The scheduler will prefer to schedule pods to nodes that satisfy the affinity
                              expressions specified by this field, but it may choose a node that violates one or
                              more of the expressions. The node that is most preferred is the one with the
                              greatest sum of weights, i.e. for each node that meets all of the scheduling
                              requirements (resource request, requiredDuringScheduling affinity expressions, etc.),
                              compute a sum by iterating through the elements of this field and adding "weight"
                              to the sum if the node has pods which matches the corresponding podAffinityTerm;
                              the node(s) with the highest sum are the most preferred.
                            items:
                              description: >-
                                The weights of all of the matched WeightedPodAffinityTerm fields are added
                                per-node to find the most preferred node(s)
                              properties:
                                podAffinityTerm:
                                  description: Required. A pod affinity term, associated with the corresponding weight.
                                  properties:
                                    labelSelector:
                                      description: >-
                                        A label query over a set of resources, in this case pods. If it's null, this
                                        PodAffinityTerm matches with no Pods.
                                      properties:
                                        matchExpressions:
                                          description: >-
                                            matchExpressions is a list of label selector requirements. The requirements are
                                            ANDed.
                                          items:
                                            description: >-
                                              A label selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: >-
                                                  operator represents a key's relationship to a set of values. Valid operators
                                                  are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: >-
                                                  values is an array of string values. If the operator is In or NotIn, the values
                                                  array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                                  array must be empty. This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: >-
                                            matchLabels is a map of {key,value} pairs. A single {key,value} in the
                                            matchLabels map is equivalent to an element of matchExpressions, whose key field is
                                            "key", the operator is "In", and the values array contains only "value". The
                                            requirements are ANDed.
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: >-
                                        MatchLabelKeys is a set of pod label keys to select which pods will be taken
                                        into consideration. The keys are used to lookup values from the incoming pod
                                        labels, those key-value labels are merged with `labelSelector` as `key in (value)` to
                                        select the group of existing pods which pods will be taken into consideration for
                                        the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod
                                        labels will be ignored. The default value is empty. The same key is forbidden to
                                        exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be
                                        set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      description: >-
                                        MismatchLabelKeys is a set of pod label keys to select which pods will be taken
                                        into consideration. The keys are used to lookup values from the incoming pod
                                        labels, those key-value labels are merged with `labelSelector` as `key notin
                                        (value)` to select the group of existing pods which pods will be taken into
                                        consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the
                                        incoming pod labels will be ignored. The default value is empty. The same key is
                                        forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys
                                        cannot be set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      description: >-
                                        A label query over the set of namespaces that the term applies to. The term is
                                        applied to the union of the namespaces selected by this field and the ones listed
                                        in the namespaces field. null selector and null or empty namespaces list means
                                        "this pod's namespace". An empty selector ({}) matches all namespaces.
                                      properties:
                                        matchExpressions:
                                          description: >-
                                            matchExpressions is a list of label selector requirements. The requirements are
                                            ANDed.
                                          items:
                                            description: >-
                                              A label selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: >-
                                                  operator represents a key's relationship to a set of values. Valid operators
                                                  are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: >-
                                                  values is an array of string values. If the operator is In or NotIn, the values
                                                  array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                                  array must be empty. This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: >-
                                            matchLabels is a map of {key,value} pairs. A single {key,value} in the
                                            matchLabels map is equivalent to an element of matchExpressions, whose key field is
                                            "key", the operator is "In", and the values array contains only "value". The
                                            requirements are ANDed.
                                          type: object
                                      type: object
                                    namespaces:
                                      description: >-
                                        namespaces specifies a static list of namespace names that the term applies to.
                                        The term is applied to the union of the namespaces listed in this field and the
                                        ones selected by namespaceSelector. null or empty namespaces list and null
                                        namespaceSelector means "this pod's namespace".
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      description: >-
                                        This pod should be co-located (affinity) or not co-located (anti-affinity) with
                                        the pods matching the labelSelector in the specified namespaces, where
                                        co-located is defined as running on a node whose value of the label with key topologyKey
                                        matches that of any node on which any of the selected pods is running. Empty
                                        topologyKey is not allowed.
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  description: >-
                                    weight associated with matching the corresponding podAffinityTerm, in the range
                                    1-100.
                                  format: int32
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: >-
                              If the affinity requirements specified by this field are not met at scheduling
                              time, the pod will not be scheduled onto the node. If the affinity requirements
                              specified by this field cease to be met at some point during pod execution (e.g.
                              due to a pod label update), the system may or may not try to eventually evict the
                              pod from its node. When there are multiple elements, the lists of nodes
                              corresponding to each podAffinityTerm are intersected, i.e. all terms must be satisfied.
                            items:
                              description: >-
                                Defines a set of pods (namely those matching the labelSelector relative to the
                                given namespace(s)) that this pod should be co-located (affinity) or not
                                co-located (anti-affinity) with, where co-located is defined as running on a node whose
                                value of the label with key <topologyKey> matches that of any node on which a pod
                                of the set of pods is running
                              properties:
                                labelSelector:
                                  description: >-
                                    A label query over a set of resources, in this case pods. If it's null, this
                                    PodAffinityTerm matches with no Pods.
                                  properties:
                                    matchExpressions:
                                      description: >-
                                        matchExpressions is a list of label selector requirements. The requirements are
                                        ANDed.
                                      items:
                                        description: >-
                                          A label selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: >-
                                              operator represents a key's relationship to a set of values. Valid operators
                                              are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: >-
                                              values is an array of string values. If the operator is In or NotIn, the values
                                              array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                              array must be empty. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: >-
                                        matchLabels is a map of {key,value} pairs. A single {key,value} in the
                                        matchLabels map is equivalent to an element of matchExpressions, whose key field is
                                        "key", the operator is "In", and the values array contains only "value". The
                                        requirements are ANDed.
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  description: >-
                                    MatchLabelKeys is a set of pod label keys to select which pods will be taken
                                    into consideration. The keys are used to lookup values from the incoming pod
                                    labels, those key-value labels are merged with `labelSelector` as `key in (value)` to
                                    select the group of existing pods which pods will be taken into consideration for
                                    the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod
                                    labels will be ignored. The default value is empty. The same key is forbidden to
                                    exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be
                                    set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                mismatchLabelKeys:
                                  description: >-
                                    MismatchLabelKeys is a set of pod label keys to select which pods will be taken
                                    into consideration. The keys are used to lookup values from the incoming pod
                                    labels, those key-value labels are merged with `labelSelector` as `key notin
                                    (value)` to select the group of existing pods which pods will be taken into
                                    consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the
                                    incoming pod labels will be ignored. The default value is empty. The same key is
                                    forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys
                                    cannot be set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                namespaceSelector:
                                  description: >-
                                    A label query over the set of namespaces that the term applies to. The term is
                                    applied to the union of the namespaces selected by this field and the ones listed
                                    in the namespaces field. null selector and null or empty namespaces list means
                                    "this pod's namespace". An empty selector ({}) matches all namespaces.
                                  properties:
                                    matchExpressions:
                                      description: >-
                                        matchExpressions is a list of label selector requirements. The requirements are
                                        ANDed.
                                      items:
                                        description: >-
                                          A label selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: >-
                                              operator represents a key's relationship to a set of values. Valid operators
                                              are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: >-
                                              values is an array of string values. If the operator is In or NotIn, the values
                                              array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                              array must be empty. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: >-
                                        matchLabels is a map of {key,value} pairs. A single {key,value} in the
                                        matchLabels map is equivalent to an element of matchExpressions, whose key field is
                                        "key", the operator is "In", and the values array contains only "value". The
                                        requirements are ANDed.
                                      type: object
                                  type: object
                                namespaces:
                                  description: >-
                                    namespaces specifies a static list of namespace names that the term applies to.
                                    The term is applied to the union of the namespaces listed in this field and the
                                    ones selected by namespaceSelector. null or empty namespaces list and null
                                    namespaceSelector means "this pod's namespace".
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  description: >-
                                    This pod should be co-located (affinity) or not co-located (anti-affinity) with
                                    the pods matching the labelSelector in the specified namespaces, where
                                    co-located is defined as running on a node whose value of the label with key topologyKey
                                    matches that of any node on which any of the selected pods is running. Empty
                                    topologyKey is not allowed.
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            type: array
                        type: object
                      podAntiAffinity:
                        description: >-
                          Describes pod anti-affinity scheduling rules (e.g. avoid putting this pod in
                          the same node, zone, etc. as some other pod(s)).
                        properties:
                          preferredDuringSchedulingIgnoredDuringExecution:
                            description: >-
                              The scheduler will prefer to schedule pods to nodes that satisfy the
                              anti-affinity expressions specified by this field, but it may choose a node that violates
                              one or more of the expressions. The node that is most preferred is the one with
                              the greatest sum of weights, i.e. for each node that meets all of the scheduling
                              requirements (resource request, requiredDuringScheduling anti-affinity expressions,
                              etc.), compute a sum by iterating through the elements of this field and
                              subtracting "weight" from the sum if the node has pods which matches the corresponding
                              podAffinityTerm; the node(s) with the highest sum are the most preferred.
                            items:
                              description: >-
                                The weights of all of the matched WeightedPodAffinityTerm fields are added
                                per-node to find the most preferred node(s)
                              properties:
                                podAffinityTerm:
                                  description: Required. A pod affinity term, associated with the corresponding weight.
                                  properties:
                                    labelSelector:
                                      description: >-
                                        A label query over a set of resources, in this case pods. If it's null, this
                                        PodAffinityTerm matches with no Pods.
                                      properties:
                                        matchExpressions:
                                          description: >-
                                            matchExpressions is a list of label selector requirements. The requirements are
                                            ANDed.
                                          items:
                                            description: >-
                                              A label selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: >-
                                                  operator represents a key's relationship to a set of values. Valid operators
                                                  are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: >-
                                                  values is an array of string values. If the operator is In or NotIn, the values
                                                  array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                                  array must be empty. This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: >-
                                            matchLabels is a map of {key,value} pairs. A single {key,value} in the
                                            matchLabels map is equivalent to an element of matchExpressions, whose key field is
                                            "key", the operator is "In", and the values array contains only "value". The
                                            requirements are ANDed.
                                          type: object
                                      type: object
                                    matchLabelKeys:
                                      description: >-
                                        MatchLabelKeys is a set of pod label keys to select which pods will be taken
                                        into consideration. The keys are used to lookup values from the incoming pod
                                        labels, those key-value labels are merged with `labelSelector` as `key in (value)` to
                                        select the group of existing pods which pods will be taken into consideration for
                                        the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod
                                        labels will be ignored. The default value is empty. The same key is forbidden to
                                        exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be
                                        set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                    mismatchLabelKeys:
                                      description: >-
                                        MismatchLabelKeys is a set of pod label keys to select which pods will be taken
                                        into consideration. The keys are used to lookup values from the incoming pod
                                        labels, those key-value labels are merged with `labelSelector` as `key notin
                                        (value)` to select the group of existing pods which pods will be taken into
                                        consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the
                                        incoming pod labels will be ignored. The default value is empty. The same key is
                                        forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys
                                        cannot be set when labelSelector isn't set.
                                      items:
                                        type: string
                                      type: array
                                    namespaceSelector:
                                      description: >-
                                        A label query over the set of namespaces that the term applies to. The term is
                                        applied to the union of the namespaces selected by this field and the ones listed
                                        in the namespaces field. null selector and null or empty namespaces list means
                                        "this pod's namespace". An empty selector ({}) matches all namespaces.
                                      properties:
                                        matchExpressions:
                                          description: >-
                                            matchExpressions is a list of label selector requirements. The requirements are
                                            ANDed.
                                          items:
                                            description: >-
                                              A label selector requirement is a selector that contains values, a key, and an
                                              operator that relates the key and values.
                                            properties:
                                              key:
                                                description: key is the label key that the selector applies to.
                                                type: string
                                              operator:
                                                description: >-
                                                  operator represents a key's relationship to a set of values. Valid operators
                                                  are In, NotIn, Exists and DoesNotExist.
                                                type: string
                                              values:
                                                description: >-
                                                  values is an array of string values. If the operator is In or NotIn, the values
                                                  array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                                  array must be empty. This array is replaced during a strategic merge patch.
                                                items:
                                                  type: string
                                                type: array
                                            required:
                                            - key
                                            - operator
                                            type: object
                                          type: array
                                        matchLabels:
                                          additionalProperties:
                                            type: string
                                          description: >-
                                            matchLabels is a map of {key,value} pairs. A single {key,value} in the
                                            matchLabels map is equivalent to an element of matchExpressions, whose key field is
                                            "key", the operator is "In", and the values array contains only "value". The
                                            requirements are ANDed.
                                          type: object
                                      type: object
                                    namespaces:
                                      description: >-
                                        namespaces specifies a static list of namespace names that the term applies to.
                                        The term is applied to the union of the namespaces listed in this field and the
                                        ones selected by namespaceSelector. null or empty namespaces list and null
                                        namespaceSelector means "this pod's namespace".
                                      items:
                                        type: string
                                      type: array
                                    topologyKey:
                                      description: >-
                                        This pod should be co-located (affinity) or not co-located (anti-affinity) with
                                        the pods matching the labelSelector in the specified namespaces, where
                                        co-located is defined as running on a node whose value of the label with key topologyKey
                                        matches that of any node on which any of the selected pods is running. Empty
                                        topologyKey is not allowed.
                                      type: string
                                  required:
                                  - topologyKey
                                  type: object
                                weight:
                                  description: >-
                                    weight associated with matching the corresponding podAffinityTerm, in the range
                                    1-100.
                                  format: int32
                                  type: integer
                              required:
                              - podAffinityTerm
                              - weight
                              type: object
                            type: array
                          requiredDuringSchedulingIgnoredDuringExecution:
                            description: >-
                              If the anti-affinity requirements specified by this field are not met at
                              scheduling time, the pod will not be scheduled onto the node. If the anti-affinity
                              requirements specified by this field cease to be met at some point during pod
                              execution (e.g. due to a pod label update), the system may or may not try to eventually
                              evict the pod from its node. When there are multiple elements, the lists of nodes
                              corresponding to each podAffinityTerm are intersected, i.e. all terms must be
                              satisfied.
                            items:
                              description: >-
                                Defines a set of pods (namely those matching the labelSelector relative to the
                                given namespace(s)) that this pod should be co-located (affinity) or not
                                co-located (anti-affinity) with, where co-located is defined as running on a node whose
                                value of the label with key <topologyKey> matches that of any node on which a pod
                                of the set of pods is running
                              properties:
                                labelSelector:
                                  description: >-
                                    A label query over a set of resources, in this case pods. If it's null, this
                                    PodAffinityTerm matches with no Pods.
                                  properties:
                                    matchExpressions:
                                      description: >-
                                        matchExpressions is a list of label selector requirements. The requirements are
                                        ANDed.
                                      items:
                                        description: >-
                                          A label selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: >-
                                              operator represents a key's relationship to a set of values. Valid operators
                                              are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: >-
                                              values is an array of string values. If the operator is In or NotIn, the values
                                              array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                              array must be empty. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: >-
                                        matchLabels is a map of {key,value} pairs. A single {key,value} in the
                                        matchLabels map is equivalent to an element of matchExpressions, whose key field is
                                        "key", the operator is "In", and the values array contains only "value". The
                                        requirements are ANDed.
                                      type: object
                                  type: object
                                matchLabelKeys:
                                  description: >-
                                    MatchLabelKeys is a set of pod label keys to select which pods will be taken
                                    into consideration. The keys are used to lookup values from the incoming pod
                                    labels, those key-value labels are merged with `labelSelector` as `key in (value)` to
                                    select the group of existing pods which pods will be taken into consideration for
                                    the incoming pod's pod (anti) affinity. Keys that don't exist in the incoming pod
                                    labels will be ignored. The default value is empty. The same key is forbidden to
                                    exist in both matchLabelKeys and labelSelector. Also, matchLabelKeys cannot be
                                    set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                mismatchLabelKeys:
                                  description: >-
                                    MismatchLabelKeys is a set of pod label keys to select which pods will be taken
                                    into consideration. The keys are used to lookup values from the incoming pod
                                    labels, those key-value labels are merged with `labelSelector` as `key notin
                                    (value)` to select the group of existing pods which pods will be taken into
                                    consideration for the incoming pod's pod (anti) affinity. Keys that don't exist in the
                                    incoming pod labels will be ignored. The default value is empty. The same key is
                                    forbidden to exist in both mismatchLabelKeys and labelSelector. Also, mismatchLabelKeys
                                    cannot be set when labelSelector isn't set.
                                  items:
                                    type: string
                                  type: array
                                namespaceSelector:
                                  description: >-
                                    A label query over the set of namespaces that the term applies to. The term is
                                    applied to the union of the namespaces selected by this field and the ones listed
                                    in the namespaces field. null selector and null or empty namespaces list means
                                    "this pod's namespace". An empty selector ({}) matches all namespaces.
                                  properties:
                                    matchExpressions:
                                      description: >-
                                        matchExpressions is a list of label selector requirements. The requirements are
                                        ANDed.
                                      items:
                                        description: >-
                                          A label selector requirement is a selector that contains values, a key, and an
                                          operator that relates the key and values.
                                        properties:
                                          key:
                                            description: key is the label key that the selector applies to.
                                            type: string
                                          operator:
                                            description: >-
                                              operator represents a key's relationship to a set of values. Valid operators
                                              are In, NotIn, Exists and DoesNotExist.
                                            type: string
                                          values:
                                            description: >-
                                              values is an array of string values. If the operator is In or NotIn, the values
                                              array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                              array must be empty. This array is replaced during a strategic merge patch.
                                            items:
                                              type: string
                                            type: array
                                        required:
                                        - key
                                        - operator
                                        type: object
                                      type: array
                                    matchLabels:
                                      additionalProperties:
                                        type: string
                                      description: >-
                                        matchLabels is a map of {key,value} pairs. A single {key,value} in the
                                        matchLabels map is equivalent to an element of matchExpressions, whose key field is
                                        "key", the operator is "In", and the values array contains only "value". The
                                        requirements are ANDed.
                                      type: object
                                  type: object
                                namespaces:
                                  description: >-
                                    namespaces specifies a static list of namespace names that the term applies to.
                                    The term is applied to the union of the namespaces listed in this field and the
                                    ones selected by namespaceSelector. null or empty namespaces list and null
                                    namespaceSelector means "this pod's namespace".
                                  items:
                                    type: string
                                  type: array
                                topologyKey:
                                  description: >-
                                    This pod should be co-located (affinity) or not co-located (anti-affinity) with
                                    the pods matching the labelSelector in the specified namespaces, where
                                    co-located is defined as running on a node whose value of the label with key topologyKey
                                    matches that of any node on which any of the selected pods is running. Empty
                                    topologyKey is not allowed.
                                  type: string
                              required:
                              - topologyKey
                              type: object
                            type: array
                        type: object
                    type: object
                  nodeSelector:
                    additionalProperties:
                      type: string
                    default: {}
                    description: The labels that a node must have to run the pod.
                    type: object
                  tolerations:
                    default: []
                    description: The node taints that the pod tolerates.
                    items:
                      description: >-
                        The pod this Toleration is attached to tolerates any taint that matches the
                        triple <key,value,effect> using the matching operator <operator>.
                      properties:
                        effect:
                          description: >-
                            Effect indicates the taint effect to match. Empty means match all taint
                            effects. When specified, allowed values are NoSchedule, PreferNoSchedule and NoExecute.
                          type: string
                        key:
                          description: >-
                            Key is the taint key that the toleration applies to. Empty means match all
                            taint keys. If the key is empty, operator must be Exists; this combination means to
                            match all values and all keys.
                          type: string
                        operator:
                          description: >-
                            Operator represents a key's relationship to the value. Valid operators are
                            Exists and Equal. Defaults to Equal. Exists is equivalent to wildcard for value, so
                            that a pod can tolerate all taints of a particular category.
                          type: string
                        tolerationSeconds:
                          description: >-
                            TolerationSeconds represents the period of time the toleration (which must be
                            of effect NoExecute, otherwise this field is ignored) tolerates the taint. By
                            default, it is not set, which means tolerate the taint forever (do not evict). Zero
                            and negative values will be treated as 0 (evict immediately) by the system.
                          format: int64
                          type: integer
                        value:
                          description: >-
                            Value is the taint value the toleration matches to. If the operator is Exists,
                            the value should be empty, otherwise just a regular string.
                          type: string
                      type: object
                    type: array
                  topologySpreadConstraints:
                    default: []
                    description: How pods are spread over zones or nodes.
                    items:
                      description: >-
                        TopologySpreadConstraint specifies how to spread matching pods among the given
                        topology.
                      properties:
                        labelSelector:
                          description: >-
                            LabelSelector is used to find matching pods. Pods that match this label
                            selector are counted to determine the number of pods in their corresponding topology
                            domain.
                          properties:
                            matchExpressions:
                              description: >-
                                matchExpressions is a list of label selector requirements. The requirements are
                                ANDed.
                              items:
                                description: >-
                                  A label selector requirement is a selector that contains values, a key, and an
                                  operator that relates the key and values.
                                properties:
                                  key:
                                    description: key is the label key that the selector applies to.
                                    type: string
                                  operator:
                                    description: >-
                                      operator represents a key's relationship to a set of values. Valid operators
                                      are In, NotIn, Exists and DoesNotExist.
                                    type: string
                                  values:
                                    description: >-
                                      values is an array of string values. If the operator is In or NotIn, the values
                                      array must be non-empty. If the operator is Exists or DoesNotExist, the values
                                      array must be empty. This array is replaced during a strategic merge patch.
                                    items:
                                      type: string
                                    type: array
                                required:
                                - key
                                - operator
                                type: object
                              type: array
                            matchLabels:
                              additionalProperties:
                                type: string
                              description: >-
                                matchLabels is a map of {key,value} pairs. A single {key,value} in the
                                matchLabels map is equivalent to an element of matchExpressions, whose key field is
                                "key", the operator is "In", and the values array contains only "value". The
                                requirements are ANDed.
                              type: object
                          type: object
                        matchLabelKeys:
                          description: |-
                            MatchLabelKeys is a set of pod label keys to select the pods over which spreading will be calculated. The keys are used to lookup values from the incoming pod labels, those key-value labels are ANDed with labelSelector to select the group of existing pods over which spreading will be calculated for the incoming pod. The same key is forbidden to exist in both MatchLabelKeys and LabelSelector. MatchLabelKeys cannot be set when LabelSelector isn't set. Keys that don't exist in the incoming pod labels will be ignored. A null or empty list means only match against labelSelector.

                            This is a beta field and requires the MatchLabelKeysInPodTopologySpread feature gate to be enabled (enabled by default).
                          items:
                            type: string
                          type: array
                        maxSkew:
                          description: "MaxSkew describes the degree to which pods may be unevenly distributed. When `whenUnsatisfiable=DoNotSchedule`, it is the maximum permitted difference between the number of matching pods in the target topology and the global minimum. The global minimum is the minimum number of matching pods in an eligible domain or zero if the number of eligible domains is less than MinDomains. For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same labelSelector spread as 2/2/1: In this case, the global minimum is 1. | zone1 | zone2 | zone3 | |  P P  |  P P  |   P   | - if MaxSkew is 1, incoming pod can only be scheduled to zone3 to become 2/2/2; scheduling it onto zone1(zone2) would make the ActualSkew(3-1) on zone1(zone2) violate MaxSkew(1). - if MaxSkew is 2, incoming pod can be scheduled onto any zone. When `whenUnsatisfiable=ScheduleAnyway`, it is used to give higher precedence to topologies that satisfy it. It's a required field. Default value is 1 and 0 is not allowed."
                          format: int32
                          type: integer
                        minDomains:
                          description: |-
                            MinDomains indicates a minimum number of eligible domains. When the number of eligible domains with matching topology keys is less than minDomains, Pod Topology Spread treats "global minimum" as 0, and then the calculation of Skew is performed. And when the number of eligible domains with matching topology keys equals or greater than minDomains, this value has no effect on scheduling. As a result, when the number of eligible domains is less than minDomains, scheduler won't schedule more than maxSkew Pods to those domains. If value is nil, the constraint behaves as if MinDomains is equal to 1. Valid values are integers greater than 0. When value is not nil, WhenUnsatisfiable must be DoNotSchedule.

                            For example, in a 3-zone cluster, MaxSkew is set to 2, MinDomains is set to 5 and pods with the same labelSelector spread as 2/2/2: | zone1 | zone2 | zone3 | |  P P  |  P P  |  P P  | The number of domains is less than 5(MinDomains), so "global minimum" is treated as 0. In this situation, new pod with the same labelSelector cannot be scheduled, because computed skew will be 3(3 - 0) if new Pod is scheduled to any of the three zones, it will violate MaxSkew.
                          format: int32
                          type: integer
                        nodeAffinityPolicy:
                          description: |-
                            NodeAffinityPolicy indicates how we will treat Pod's nodeAffinity/nodeSelector when calculating pod topology spread skew. Options are: - Honor: only nodes matching nodeAffinity/nodeSelector are included in the calculations. - Ignore: nodeAffinity/nodeSelector are ignored. All nodes are included in the calculations.

                            If this value is nil, the behavior is equivalent to the Honor policy.
                          type: string
                        nodeTaintsPolicy:
                          description: |-
                            NodeTaintsPolicy indicates how we will treat node taints when calculating pod topology spread skew. Options are: - Honor: nodes without taints, along with tainted nodes for which the incoming pod has a toleration, are included. - Ignore: node taints are ignored. All nodes are included.

                            If this value is nil, the behavior is equivalent to the Ignore policy.
                          type: string
                        topologyKey:
                          description: >-
                            TopologyKey is the key of node labels. Nodes that have a label with this key
                            and identical values are considered to be in the same topology. We consider each
                            <key, value> as a "bucket", and try to put balanced number of pods into each
                            bucket. We define a domain as a particular instance of a topology. Also, we define an
                            eligible domain as a domain whose nodes meet the requirements of
                            nodeAffinityPolicy and nodeTaintsPolicy. e.g. If TopologyKey is "kubernetes.io/hostname", each
                            Node is a domain of that topology. And, if TopologyKey is
                            "topology.kubernetes.io/zone", each zone is a domain of that topology. It's a required field.
                          type: string
                        whenUnsatisfiable:
                          description: |-
                            WhenUnsatisfiable indicates how to deal with a pod if it doesn't satisfy the spread constraint. - DoNotSchedule (default) tells the scheduler not to schedule it. - ScheduleAnyway tells the scheduler to schedule the pod in any location,
                              but giving higher precedence to topologies that would help reduce the
                              skew.
                            A constraint is considered "Unsatisfiable" for an incoming pod if and only if every possible node assignment for that pod would violate "MaxSkew" on some topology. For example, in a 3-zone cluster, MaxSkew is set to 1, and pods with the same labelSelector spread as 3/1/1: | zone1 | zone2 | zone3 | | P P P |   P   |   P   | If WhenUnsatisfiable is set to DoNotSchedule, incoming pod can only be scheduled to zone2(zone3) to become 3/2/1(3/1/2) as ActualSkew(2-1) on zone2(zone3) satisfies MaxSkew(1). In other words, the cluster can still be imbalanced, but scheduler won't make it *more* imbalanced. It's a required field.
                          type: string
                      required:
                      - maxSkew
                      - topologyKey
                      - whenUnsatisfiable
                      type: object
                    type: array
                type: object
              podOverlay:
                description: |-
                  A part of a pod template, with `metadata` and `spec`, that is merged into the brokers' pods. The broker's
                  container is named `broker`. Entries of lists are merged by name. Changing this field restarts the brokers.
                type: object
                x-kubernetes-preserve-unknown-fields: true
              protocols:
                description: |-
                  The protocols that get their own ports on the pods and the Services. `mqtt` opens port 1883, and `stomp` opens
                  port 61613. With `tls`, they also open ports 8883 and 61614. Changing this field restarts the brokers.
                items:
                  description: A protocol that has its own ports only on request.
                  enum:
                  - mqtt
                  - stomp
                  type: string
                maxItems: 2
                type: array
              replicas:
                default: 1
                description: |-
                  The number of brokers: 1 for a single broker, and 3 or 5 for a cluster with replicated queues. 0 stops all
                  brokers and keeps their volumes. A single broker can become a cluster, but a cluster cannot become a single
                  broker.
                format: int32
                type: integer
                x-kubernetes-validations:
                - message: "replicas must be 0, 1, 3 or 5: an even number of brokers tolerates no more failures than one broker fewer"
                  rule: self in [0, 1, 3, 5]
              resources:
                default:
                  limits:
                    memory: 512Mi
                  requests:
                    cpu: 100m
                    memory: 128Mi
                description: |-
                  The resource requests and limits of the broker's container. A value replaces the whole default. The broker
                  derives its own limits from `limits.memory`.
                properties:
                  claims:
                    description: |-
                      Claims lists the names of resources, defined in spec.resourceClaims, that are used by this container.

                      This field depends on the DynamicResourceAllocation feature gate.

                      This field is immutable. It can only be set for containers.
                    items:
                      description: ResourceClaim references one entry in PodSpec.ResourceClaims.
                      properties:
                        name:
                          description: >-
                            Name must match the name of one entry in pod.spec.resourceClaims of the Pod
                            where this field is used. It makes that resource available inside a container.
                          type: string
                        request:
                          description: >-
                            Request is the name chosen for a request in the referenced claim. If empty,
                            everything from the claim is made available, otherwise only the result of this
                            request.
                          type: string
                      required:
                      - name
                      type: object
                    type: array
                  limits:
                    additionalProperties:
                      x-kubernetes-preserve-unknown-fields: true
                    description: "Limits describes the maximum amount of compute resources allowed. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                    type: object
                  requests:
                    additionalProperties:
                      x-kubernetes-preserve-unknown-fields: true
                    description: "Requests describes the minimum amount of compute resources required. If Requests is omitted for a container, it defaults to Limits if that is explicitly specified, otherwise to an implementation-defined value. Requests cannot exceed Limits. More info: https://kubernetes.io/docs/concepts/configuration/manage-resources-containers/"
                    type: object
                type: object
              restore:
                description: |-
                  Starts a new BrokerCluster with the content of a backup. It has no effect once the broker has a volume with
                  data, so it can stay in the spec.
                nullable: true
                properties:
                  backup:
                    description: |-
                      The name of the backup, as in `status.lastBackup.name` of a Backup. Defaults to the newest complete backup.
                      It is required if one Backup has stored unrelated data there, for example before and after a loss of the volumes.
                    maxLength: 253
                    nullable: true
                    pattern: ^[A-Za-z0-9][-._A-Za-z0-9]*$
                    type: string
                  serviceAccountName:
                    description: >-
                      The service account of the pod that reads the backup, for IRSA or EKS Pod
                      Identity.
                    maxLength: 253
                    minLength: 1
                    nullable: true
                    type: string
                  storage:
                    description: Where the backup is stored, as in the Backup resource that has taken it.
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
                required:
                - storage
                type: object
              runAsPlatformUser:
                description: |-
                  If true, the pods set no user or group, so that the platform can assign them, as OpenShift does. Changing
                  this field restarts the brokers. Defaults to false.
                type: boolean
              service:
                default:
                  annotations: {}
                  type: ClusterIP
                description: The Service that clients connect to.
                properties:
                  annotations:
                    additionalProperties:
                      type: string
                    default: {}
                    description: Annotations for the Service, for example to configure a cloud load balancer.
                    type: object
                  loadBalancerClass:
                    description: >-
                      The load balancer implementation to use, if there are several. Requires the
                      type `LoadBalancer`.
                    maxLength: 253
                    nullable: true
                    type: string
                  overlay:
                    description: >-
                      A part of a Service, with `metadata` and `spec`, that is merged into the
                      Service. Ports are merged by name.
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  type:
                    default: ClusterIP
                    description: The type of the Service.
                    enum:
                    - ClusterIP
                    - NodePort
                    - LoadBalancer
                    type: string
                type: object
                x-kubernetes-validations:
                - message: loadBalancerClass requires the type LoadBalancer
                  rule: "!has(self.loadBalancerClass) || self.type == 'LoadBalancer'"
                - message: "loadBalancerClass cannot be changed while the type is LoadBalancer: set the type to ClusterIP first"
                  rule: "self.type != 'LoadBalancer' || oldSelf.type != 'LoadBalancer' || (has(self.loadBalancerClass) ? self.loadBalancerClass : '') == (has(oldSelf.loadBalancerClass) ? oldSelf.loadBalancerClass : '')"
              serviceAccountLogins:
                description: |-
                  If true, clients can log in with a service account token for the audience `fairlead`. The token logs
                  in as the user `system:serviceaccount:NAMESPACE:NAME`, which a User resource must declare. Defaults to
                  false.
                type: boolean
              storage:
                default:
                  size: 10Gi
                description: |-
                  The persistent volume of each broker. It is kept when the BrokerCluster is deleted, and a new
                  BrokerCluster with the same name reuses it.
                properties:
                  autoGrow:
                    description: >-
                      If set, the operator doubles the volumes before one of them reaches the disk
                      alarm.
                    nullable: true
                    properties:
                      maxSize:
                        description: The size up to which each volume grows, such as `100Gi`.
                        minimum: 0.0
                        pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?([KMGTP]i|[kMGTP])?$
                        x-kubernetes-int-or-string: true
                    required:
                    - maxSize
                    type: object
                  className:
                    description: >-
                      The StorageClass of the volume. Defaults to the Kubernetes cluster's default
                      StorageClass. Immutable.
                    maxLength: 253
                    nullable: true
                    type: string
                  size:
                    default: 10Gi
                    description: |-
                      The size of each volume, such as `10Gi`; at least `64Mi`. If you increase it, the operator expands the
                      volumes, provided that their StorageClass allows that. Volumes never shrink.
                    nullable: true
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: "storage.size is too small for a journal: expected at least 64Mi"
                      rule: "type(self) == int ? self >= 67108864 : !isQuantity(self) || !quantity(self).isLessThan(quantity('64Mi'))"
                    - messageExpression: "'\"' + string(self) + '\" is not a valid size: expected a quantity such as 10Gi or 10G'"
                      rule: type(self) == int || isQuantity(self)
                type: object
                x-kubernetes-validations:
                - message: storage.className cannot be changed
                  rule: >-
                    has(self.className) == has(oldSelf.className) && (!has(self.className) ||
                    self.className == oldSelf.className)
              tenants:
                description: The teams whose namespaces may use only their own virtual hosts.
                items:
                  description: A team that is confined to its own virtual hosts.
                  properties:
                    allowedBridgeHosts:
                      description: |-
                        The remotes that the tenant's bridges may name, as `HOST:PORT`. `HOST` is a DNS name, `*.SUFFIX` or an IP
                        address, and `PORT` is a number or `*`. `spec.bridges.allowedHosts` must allow them too.
                      items:
                        maxLength: 261
                        pattern: ^((\*\.)?[-_.A-Za-z0-9]+|\[[:.0-9A-Fa-f]+\]):(\*|[0-9]{1,5})$
                        type: string
                      maxItems: 64
                      type: array
                    defaultQueueType:
                      description: The type of a queue.
                      enum:
                      - classic
                      - quorum
                      nullable: true
                      type: string
                    limits:
                      description: The limits of each of these virtual hosts.
                      nullable: true
                      properties:
                        maxBytes:
                          description: |-
                            The size of all messages, such as `10Gi`, at which publishes are refused. This is the broker's
                            `max-stored-bytes`, so it includes headers, except in queues that were created without this limit.
                          minimum: 0.0
                          nullable: true
                          pattern: ^[0-9]{1,18}(\.[0-9]{1,9})?([KMGTP]i|[kMGTP])?$
                          x-kubernetes-int-or-string: true
                        maxChannels:
                          description: The most channels and sessions on each pod.
                          format: int64
                          minimum: 0.0
                          nullable: true
                          type: integer
                        maxConnections:
                          description: The most connections to each pod.
                          format: int64
                          minimum: 0.0
                          nullable: true
                          type: integer
                        maxPublishRate:
                          description: >-
                            The most published messages per second on each pod. Faster publishers are
                            slowed down.
                          format: int64
                          minimum: 1.0
                          nullable: true
                          type: integer
                        maxQueues:
                          description: The most queues, including those that clients declare.
                          format: int64
                          minimum: 0.0
                          nullable: true
                          type: integer
                      type: object
                    namespaces:
                      description: >-
                        The namespaces of the tenant. Removing one deletes its users from the broker
                        and pauses its bridges.
                      items:
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                        type: string
                      maxItems: 16
                      minItems: 1
                      type: array
                    vhosts:
                      description: >-
                        The virtual hosts of the tenant, which cannot include `/`. The operator creates
                        them, and never deletes them.
                      items:
                        maxLength: 255
                        minLength: 1
                        type: string
                      maxItems: 16
                      minItems: 1
                      type: array
                  required:
                  - namespaces
                  - vhosts
                  type: object
                maxItems: 100
                type: array
                x-kubernetes-validations:
                - message: a namespace can belong to only one tenant
                  rule: self.all(t, t.namespaces.all(n, self.exists_one(u, n in u.namespaces)))
                - message: a virtual host can belong to only one tenant
                  rule: self.all(t, t.vhosts.all(v, self.exists_one(u, v in u.vhosts)))
                - message: >-
                    a tenant cannot have the virtual host '/', which has the broker's management
                    exchanges
                  rule: self.all(t, !('/' in t.vhosts))
              tls:
                description: |-
                  Enables TLS on ports 5671 and 15671. The broker then rejects passwords on unencrypted connections.
                  Changing this field restarts the broker.
                nullable: true
                properties:
                  secretName:
                    description: |-
                      The name of a Secret of type `kubernetes.io/tls` in the same namespace. It must contain `tls.crt` and
                      `tls.key`. If it also contains `ca.crt`, that CA certificate is passed on to clients. Changing the
                      Secret's content does not restart the broker.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - secretName
                type: object
              upgradePaused:
                description: >-
                  If true, the operator restarts no pod and postpones changes that need a
                  restart. Defaults to false.
                type: boolean
            type: object
            x-kubernetes-validations:
            - message: "restore cannot be added to an existing BrokerCluster: create a new BrokerCluster from the backup"
              rule: "!has(self.restore) || has(oldSelf.restore)"
            - message: >-
                allowedNamespaces gives control of the whole broker, so it cannot contain a
                tenant's namespace or '*'
              rule: "!has(self.tenants) || !has(self.allowedNamespaces) || self.tenants.all(t, !('*' in self.allowedNamespaces) && t.namespaces.all(n, !(n in self.allowedNamespaces)))"
            - message: "an allowed namespace cannot become a tenant in one step, because its logins and bridges would keep their rights: delete its Users and Bridges, remove it or '*' from allowedNamespaces, and then add the tenant"
              rule: "!has(self.tenants) || !has(oldSelf.allowedNamespaces) || self.tenants.all(t, !('*' in oldSelf.allowedNamespaces) && t.namespaces.all(n, !(n in oldSelf.allowedNamespaces)))"
          status:
            default:
              observedGeneration: -1
            description: The observed state of the broker.
            nullable: true
            properties:
              availableTemplateVersion:
                description: |-
                  The version of the pod template that a restart would bring. It is set only if that is another version, for
                  example after an upgrade of the operator.
                nullable: true
                type: string
              clusterId:
                description: The id of the cluster, so that the operator notices the loss of all volumes.
                nullable: true
                type: string
              conditions:
                default: []
                description: |-
                  The conditions Ready, Progressing, Degraded, AllReplicasReady, QuorumHealthy, UpgradePaused and Available, and
                  Reconciling, Stalled or QuotaReached while one of them is true.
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
              configuration:
                description: The configuration that is in effect.
                nullable: true
                properties:
                  allowedBridgeHosts:
                    description: |-
                      The value of `spec.bridges.allowedHosts`, once the brokers have loaded it. Until then, the operator starts
                      no Bridge that has a remote.
                    items:
                      type: string
                    type: array
                  generation:
                    description: |-
                      The generation of the spec that the configuration was generated from. It is set when that
                      configuration takes effect.
                    format: int64
                    nullable: true
                    type: integer
                  sha256:
                    description: The SHA-256 hash of the broker.yaml that is in effect.
                    type: string
                  waitingForRestart:
                    description: The changed keys that take effect only after the broker restarts.
                    items:
                      type: string
                    type: array
                required:
                - sha256
                type: object
              dataId:
                description: >-
                  Identifies the data of a single broker, so that the operator notices if its
                  volume is erased.
                nullable: true
                type: string
              endpoints:
                description: The addresses that clients connect to, as HOST:PORT.
                nullable: true
                properties:
                  amqp:
                    description: The address for AMQP.
                    type: string
                  amqps:
                    description: The address for AMQP over TLS, once all pods listen there.
                    nullable: true
                    type: string
                  external:
                    description: The address of the load balancer for AMQP, with the TLS port if TLS is enabled.
                    nullable: true
                    type: string
                  http:
                    description: The address for metrics, health checks and management.
                    type: string
                  https:
                    description: The address for management over TLS, once all pods listen there.
                    nullable: true
                    type: string
                required:
                - amqp
                - http
                type: object
              image:
                description: The image that the broker runs.
                nullable: true
                type: string
              lastMemoryKill:
                description: >-
                  The last container that was killed for exceeding its memory limit. It stays
                  when the pod is replaced.
                nullable: true
                properties:
                  at:
                    description: When the container was killed.
                    format: date-time
                    type: string
                  container:
                    description: The name of the container.
                    type: string
                  pod:
                    description: The name of the pod.
                    type: string
                required:
                - at
                - container
                - pod
                type: object
              leader:
                description: The pod that leads the cluster metadata.
                nullable: true
                type: string
              linksEncrypted:
                description: >-
                  Whether all pods of the cluster refuse unencrypted connections from each other.
                  A single broker has no value.
                nullable: true
                type: boolean
              members:
                description: The pods that are members of the cluster. A single broker has none.
                items:
                  type: string
                type: array
              observedGeneration:
                default: 0
                description: The generation of the spec that this status describes.
                format: int64
                type: integer
              reachedQuotas:
                additionalProperties:
                  type: string
                description: The virtual hosts of tenants that are at a limit, each with what it refuses.
                type: object
              readyReplicas:
                default: 0
                description: The number of pods that serve clients.
                format: int32
                type: integer
              replicas:
                default: 0
                description: The number of pods.
                format: int32
                type: integer
              restoredBackup:
                description: The name of the backup from which the broker has started.
                nullable: true
                type: string
              selector:
                description: The label selector of the pods, for the `scale` subresource.
                nullable: true
                type: string
              templateVersion:
                description: The version of the pod template that the StatefulSet has.
                nullable: true
                type: string
              version:
                description: The version that the broker reports.
                nullable: true
                type: string
              volumeId:
                description: Identifies the volume of a single broker, so that the operator notices its loss.
                nullable: true
                type: string
              warnings:
                description: |-
                  Warnings about settings that are valid but probably unintended, about a certificate that expires soon, and
                  about bridges that a restore has paused.
                items:
                  type: string
                type: array
            type: object
        required:
        - spec
        title: BrokerCluster
        type: object
        x-kubernetes-validations:
        - message: "metadata.name must be a valid Service name: 1 to 52 characters from a-z, 0-9 and '-', starting with a letter"
          rule: self.metadata.name.matches('^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$')
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.replicas
        statusReplicasPath: .status.replicas
      status: {}
