apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ include "fairlead.name" . }}
  labels: {{- include "fairlead.labels" . | nindent 4 }}
---
# What the operator does in all namespaces.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ .Release.Namespace }}-{{ include "fairlead.name" . }}
  labels: {{- include "fairlead.labels" . | nindent 4 }}
rules:
  - apiGroups: [fairlead.dev]
    resources: [brokerclusters]
    verbs: [get, list, watch]
  # patch: finalizers.
  - apiGroups: [fairlead.dev]
    resources: [vhosts, exchanges, queues, policies, users]
    verbs: [get, list, watch, patch]
  - apiGroups: [fairlead.dev]
    resources: [brokerclusters/status, vhosts/status, exchanges/status, queues/status, policies/status, users/status]
    verbs: [patch]
  - apiGroups: [apps]
    resources: [statefulsets]
    verbs: [get, list, watch, create, patch]
  # Of Secrets it reads those with the label fairlead.dev/cluster, and those that a spec.tls names; a role cannot say so.
  - apiGroups: [""]
    resources: [services, configmaps, secrets]
    verbs: [get, list, watch, create, patch]
  # patch: a pod is annotated when its configuration has changed, so that its node looks at once.
  # create, delete: a short-lived pod checks a new image and configuration before the broker is restarted.
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, patch, create, delete]
  # To say why a broker does not start.
  - apiGroups: [""]
    resources: [persistentvolumeclaims]
    verbs: [list]
  - apiGroups: [storage.k8s.io]
    resources: [storageclasses]
    verbs: [get]
  - apiGroups: [events.k8s.io]
    resources: [events]
    verbs: [get, create, patch]
  - apiGroups: [monitoring.coreos.com]
    resources: [podmonitors]
    verbs: [get, create, patch, delete]
  # The public keys that brokers check tokens of service accounts with.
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
# In its own namespace: which of its pods leads.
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
  # For the hook that deletes what has left the values.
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
# A new lease at each installation: the operator need not wait until that of one before has run out. As a hook it is there before
# the operator, which would make one itself.
apiVersion: coordination.k8s.io/v1
kind: Lease
metadata:
  name: fairlead-operator
  labels: {{- include "fairlead.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install
    helm.sh/hook-delete-policy: before-hook-creation
