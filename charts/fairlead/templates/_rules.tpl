{{- /* The operator's permissions in the namespaces that it manages. */}}
{{- define "fairlead.namespacedRules" -}}
- apiGroups: [fairlead.dev]
  resources: [brokerclusters, backups]
  verbs: [get, list, watch]
# patch: to add and remove finalizers.
- apiGroups: [fairlead.dev]
  resources: [vhosts, exchanges, queues, policies, users, bridges]
  verbs: [get, list, watch, patch]
- apiGroups: [fairlead.dev]
  resources: [brokerclusters/status, backups/status, vhosts/status, exchanges/status, queues/status, policies/status, users/status, bridges/status]
  verbs: [patch]
# delete, also for CronJobs: OpenShift requires it for adopting an object that has lost its owner.
- apiGroups: [apps]
  resources: [statefulsets]
  verbs: [get, list, watch, create, patch, delete]
# The operator reads only Secrets that have the label fairlead.dev/cluster or are named in spec.tls. RBAC cannot
# express that restriction.
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, list, watch, create, patch]
# delete: for an external Service that leaves the spec, and for the ConfigMap of a check pod.
- apiGroups: [""]
  resources: [services, configmaps]
  verbs: [get, list, watch, create, patch, delete]
# patch: the operator annotates a pod after a configuration change, so that the kubelet refreshes its volumes.
# create: short-lived pods check a change before the broker is restarted, and restore backups.
# delete: the operator restarts the pods of a cluster itself.
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch, patch, create, delete]
# create: for a restore. patch: to expand a volume.
# delete: a cluster that shrinks deletes the claim of a pod after its data has moved to the other pods.
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [list, watch, create, patch, delete]
- apiGroups: [batch]
  resources: [jobs]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [batch]
  resources: [cronjobs]
  verbs: [get, create, patch, delete]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, create, patch, delete]
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [get, create, patch, delete]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [get, create, patch]
# Kubernetes reports an exceeded quota or a failed mount only in events.
- apiGroups: [""]
  resources: [events]
  verbs: [list]
- apiGroups: [monitoring.coreos.com]
  resources: [podmonitors]
  verbs: [get, create, patch, delete]
{{- end }}

{{- /* The operator's permissions outside these namespaces. All of them only read. */}}
{{- define "fairlead.clusterRules" -}}
# To give each pod of a cluster its zone, and to report a node that is down.
# list: to check that a changed pod fits on a node that can reach its volume.
- apiGroups: [""]
  resources: [nodes]
  verbs: [get, list]
- apiGroups: [""]
  resources: [persistentvolumes]
  verbs: [get]
- apiGroups: [storage.k8s.io]
  resources: [storageclasses]
  verbs: [get]
# To find the operators of other releases.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [fairlead-operator]
  verbs: [list]
# To tell their Leases from those that any user with the role `edit` can create.
- apiGroups: [rbac.authorization.k8s.io]
  resources: [clusterrolebindings]
  verbs: [list]
# The public keys that brokers use to verify service account tokens.
- nonResourceURLs: [/.well-known/openid-configuration, /openid/v1/jwks]
  verbs: [get]
{{- end }}
