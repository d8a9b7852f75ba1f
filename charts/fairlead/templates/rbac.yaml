apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "fairlead.name" . }}
  labels: {{- include "fairlead.labels" . | nindent 4 }}
---
# The operator's permissions in all namespaces.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Namespace }}-{{ include "fairlead.name" . }}
  labels: {{- include "fairlead.labels" . | nindent 4 }}
rules:
  - apiGroups: [fairlead.dev]
    resources: [brokerclusters]
    verbs: [get, list, watch]
  # patch: to add and remove finalizers.
  - apiGroups: [fairlead.dev]
    resources: [vhosts, exchanges, queues, policies, users]
    verbs: [get, list, watch, patch]
  - apiGroups: [fairlead.dev]
    resources: [brokerclusters/status, vhosts/status, exchanges/status, queues/status, policies/status, users/status]
    verbs: [patch]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch]
  # The operator reads only Secrets that have the label fairlead.dev/cluster or are named in spec.tls. RBAC cannot
  # express that restriction.
  - apiGroups: [""]
    resources: [services, configmaps, secrets]
    verbs: [get, list, watch, create, patch]
  # patch: the operator annotates a pod after a configuration change, so that the kubelet refreshes its volumes.
  # create, delete: a short-lived pod checks a new image and configuration before the broker is restarted.
  # delete: the operator restarts the pods of a cluster itself.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, patch, create, delete]
  # delete: a cluster that shrinks deletes the claim of a pod after its data has moved to the other pods.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [list, watch, delete]
  # To give each pod of a cluster its zone, and to report a node that is down.
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get]
  - apiGroups: [policy]
    resources: [poddisruptionbudgets]
    verbs: [get, create, patch]
  - apiGroups: [networking.k8s.io]
    resources: [networkpolicies]
    verbs: [get, create, patch, delete]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [get]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [get, create, patch]
  - apiGroups: [monitoring.coreos.com]
    resources: [podmonitors]
    verbs: [get, create, patch, delete]
  # The public keys that brokers use to verify service account tokens.
  - nonResourceURLs: [/.well-known/openid-configuration, /openid/v1/jwks]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ .Release.Namespace }}-{{ include "fairlead.name" . }}
  labels: {{- include "fairlead.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: {{ .Release.Namespace }}-{{ include "fairlead.name" . }}
subjects:
  - {kind: ServiceAccount, name: {{ include "fairlead.name" . }}, namespace: {{ .Release.Namespace }}}
---
# The operator's permissions in its own namespace. The Lease is for leader election.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "fairlead.name" . }}
  labels: {{- include "fairlead.labels" . | nindent 4 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [fairlead-operator]
    verbs: [get, update]
  # For the prune hook, which deletes resources that were removed from the values.
  - apiGroups: [fairlead.dev]
    resources: [vhosts, exchanges, queues, policies, users]
    verbs: [delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "fairlead.name" . }}
  labels: {{- include "fairlead.labels" . | nindent 4 }}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: {{ include "fairlead.name" . }}
subjects:
  - {kind: ServiceAccount, name: {{ include "fairlead.name" . }}, namespace: {{ .Release.Namespace }}}
---
# Each installation gets a new Lease, so that the operator need not wait for an earlier installation's Lease to expire.
# It is a hook so that it exists before the operator starts, which would otherwise create the Lease itself.
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  name: fairlead-operator
  labels: {{- include "fairlead.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-delete-policy: before-hook-creation
