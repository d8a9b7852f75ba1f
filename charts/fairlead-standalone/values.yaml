image:
  # The broker's image, such as registry.example/messaging/fairlead. Required, because none is published yet.
  repository: ""
  # Defaults to the chart's appVersion.
  tag: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

# NAME, the name of the Service and the prefix of all other objects. Defaults to RELEASE-CHART, where CHART may be an alias.
# Another name means another volume.
fullnameOverride: ""

# The administrator, who has full access to every virtual host.
auth:
  username: admin
  # If empty, a password is generated at the installation and kept in the Secret NAME-admin.
  password: ""
  # Instead, the name of your own Secret with the key `password`. The chart then creates no NAME-admin.
  existingSecret: ""

# Queues, exchanges, bindings, policies, virtual hosts and users in RabbitMQ's export format: a mapping, or a string of JSON.
definitions:

# The keys of broker.yaml, except data_dir, definitions, cluster, tls and the addresses under listeners.
config: {}

# The claim NAME-data. It stays when the release is uninstalled.
storage:
  # A larger size expands the volume, if its StorageClass allows that.
  size: 10Gi
  # Defaults to the default StorageClass.
  className: ""

# The broker derives its own limits from limits.memory.
resources:
  requests: {cpu: 100m, memory: 128Mi}
  limits: {memory: 512Mi}

monitoring:
  # Gives the pod prometheus.io annotations.
  annotations: true
  # Creates a PodMonitor, which needs the CRDs of the Prometheus Operator.
  podMonitor: false
  podMonitorLabels: {}

# Sets no user or group, so that the platform can assign them, as OpenShift does.
runAsPlatformUser: false

podLabels: {}
podAnnotations: {}
priorityClassName: ""
nodeSelector: {}
tolerations: []
affinity: {}
