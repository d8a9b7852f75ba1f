# The values of the Fairlead operator's chart, with their defaults. See docs/operating/kubernetes.md for examples.

operator:
  # If false, the release contains only the broker in `cluster`, and uses the operator of another release.
  enabled: true
  # The namespaces that the operator manages. If the list is empty, it manages all namespaces.
  namespaces: []
  # Let the standard roles admin, edit and view use Fairlead's resources.
  aggregatedRoles: true
  # The memory that the large resources of one namespace may take in the operator. Raise `resources.limits` with it.
  namespaceMemoryMiB: 8

# The operator's image. No image is published yet; build and push one with `cargo xtask image --push ADDRESS`.
image:
  repository: ""            # required: ADDRESS/fairlead-operator
  tag: ""                   # defaults to the chart's appVersion
  pullPolicy: IfNotPresent

# The image for new brokers that do not set `spec.image`. Existing brokers keep their current image.
brokerImage:
  repository: ""            # defaults to image.repository without "-operator": ADDRESS/fairlead
  tag: ""                   # defaults to the operator's tag

# Secrets with registry credentials for the operator's pods: [{name: ...}]
imagePullSecrets: []

# The number of operator pods. One is the leader; if it fails, another takes over within seconds.
replicas: 2

resources:
  requests: {cpu: 10m, memory: 32Mi}
  limits: {memory: 128Mi}

# The operator's log level: error, warn, info, debug or trace.
logLevel: info

nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
podLabels: {}
podAnnotations: {}

# If true, the chart's pods set no user or group, so that the platform can assign them, as OpenShift does. Brokers have
# the same field in their spec.
runAsPlatformUser: false

monitoring:
  # Add prometheus.io scrape annotations to the operator's pods. This is also the default for new pods of brokers.
  annotations: true
  # Create a PodMonitor for the operator, if the PodMonitor CRD is installed.
  podMonitor: true
  # The labels that your Prometheus selects, for example {release: prometheus}. The PodMonitors of the operator and of all
  # brokers get them, and so does the PrometheusRule.
  podMonitorLabels: {}
  # Create a PrometheusRule with Fairlead's alerts, if the PrometheusRule CRD is installed.
  prometheusRule: true
  prometheusRuleLabels: {}  # further labels for the PrometheusRule
  # The URL of docs/operating/alerts.md, to which the alerts link. A released chart has that of the published manual.
  runbookUrl: ""
  # Create the Grafana dashboards as ConfigMaps. Grafana's sidecar finds them by dashboardLabels.
  dashboard: true
  dashboardLabels: {grafana_dashboard: "1"}

# An optional StorageClass for broker volumes. It is created only if `name` is set.
storageClass:
  name: ""
  provisioner: ""
  parameters: {}
  reclaimPolicy: ""         # Retain keeps a volume when its claim is deleted; Kubernetes defaults to Delete

# An optional broker and its resources, created by this chart. `helm uninstall` does not delete them. Brokers are usually
# declared in separate manifests instead, as in config/kubernetes/quickstart.yaml.
cluster:
  enabled: false
  name: ""                  # defaults to the release name
  # The BrokerCluster's spec; see docs/reference/crds.md or `kubectl explain brokercluster.spec`.
  # For a cluster that survives the loss of a pod, a volume or a node: {replicas: 3}.
  # For TLS: {tls: {secretName: broker-tls}}. For service account tokens: {serviceAccountLogins: true}.
  # For the ports of MQTT and STOMP: {protocols: [mqtt, stomp]}.
  spec: {}
  # Definitions in RabbitMQ's export format. They are imported after each install or upgrade that sets this value:
  # --set-file cluster.definitions=FILE
  definitions: ""
  # Each of these maps a resource name to its spec. The chart sets `clusterRef`. If you remove an entry, the next upgrade
  # deletes its resource.
  vhosts: {}
  exchanges: {}             # stocks: {type: topic}
  queues: {}                # usa: {bindings: [{source: stocks, routingKey: "usa.#"}]}
  policies: {}
  users: {}                 # app: {permissions: [{vhost: /, configure: "", write: ".*", read: ".*"}]}
  bridges: {}               # orders: {from: {vhost: old, queue: orders}, to: {queue: orders}}
