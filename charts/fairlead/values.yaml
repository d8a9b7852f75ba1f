# The operator of Fairlead. Every value has its default here; docs/operating/kubernetes.md shows how they are used.

# Where the operator's image is. No image is published yet: `cargo xtask image --push ADDRESS` builds and pushes it.
image:
  repository: ""            # ADDRESS/fairlead-operator
  tag: ""                   # the version of the chart's application
  pullPolicy: IfNotPresent

# What new brokers run, unless their `spec.image` says otherwise. Brokers that there are keep what they have.
brokerImage:
  repository: ""            # beside the operator's: ADDRESS/fairlead
  tag: ""                   # the operator's

# Names of Secrets with logins for the registry, for the operator's pods: [{name: ...}]
imagePullSecrets: []

# One works, the others take over within seconds.
replicas: 2

resources:
  requests: {cpu: 10m, memory: 32Mi}
  limits: {memory: 64Mi}

# error, warn, info, debug or trace
logLevel: info

nodeSelector: {}
tolerations: []
affinity: {}
priorityClassName: ""
podLabels: {}
podAnnotations: {}

monitoring:
  # Prometheus finds the operator's pods by annotations.
  annotations: true
  # And by a PodMonitor, where the cluster knows that kind.
  podMonitor: true
  podMonitorLabels: {}      # what your Prometheus selects PodMonitors by, for example {release: prometheus}
  # A dashboard as a ConfigMap with the label that Grafana's sidecar looks for.
  dashboard: true
  dashboardLabels: {grafana_dashboard: "1"}

# A StorageClass for the volumes of brokers; none is made without a name.
storageClass:
  name: ""
  provisioner: ""
  parameters: {}

# One broker, with what it has to have. Further ones, and most first ones, are objects of their own:
# config/kubernetes/quickstart.yaml. `helm uninstall` leaves what is made here.
cluster:
  enabled: false
  name: ""                  # the release's
  # As in `kubectl explain brokercluster.spec`.
  # TLS: {tls: {secretName: broker-tls}}. Tokens of service accounts: {serviceAccountLogins: true}.
  spec: {}
  # An export of RabbitMQ, imported after each install and upgrade that has it: --set-file cluster.definitions=FILE
  definitions: ""
  # Each by the name of its object, with the spec of its kind; the cluster is filled in. An upgrade deletes those that are gone.
  vhosts: {}
  exchanges: {}             # stocks: {type: topic}
  queues: {}                # usa: {bindings: [{source: stocks, routingKey: "usa.#"}]}
  policies: {}
  users: {}                 # app: {permissions: [{vhost: /, configure: "", write: ".*", read: ".*"}]}
