{{- $name := include "fairlead.name" . }}
{{- $clusterWide := include "fairlead.clusterWide" . }}
{{- $namespaces := include "fairlead.namespaces" . }}
{{- $account := dict "kind" "ServiceAccount" "name" $name "namespace" .Release.Namespace | toJson }}
# The account of the operator and of the chart's hooks.
apiVersion: v1
kind: ServiceAccount
metadata:
  name: {{ $name }}
  labels: {{- include "fairlead.labels" . | nindent 4 }}
---
# Its permissions in the release's namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $name }}
  labels: {{- include "fairlead.labels" . | nindent 4 }}
rules:
  # For the prune hook, which deletes resources that were removed from the values.
  # create, patch: it replaces a resource whose deletion waits, so that a rollback can undo the removal.
  - apiGroups: [fairlead.dev]
    resources: [vhosts, exchanges, queues, policies, users, bridges]
    verbs: [list, create, patch, delete]
  {{- if include "fairlead.hasOperator" . }}
  # For leader election.
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [fairlead-operator]
    # delete: OpenShift requires it for giving the Lease an owner.
    verbs: [get, update, delete]
  # The release hook makes the account the owner of the Lease, so that both are deleted together.
  - apiGroups: [""]
    resources: [serviceaccounts]
    resourceNames: [{{ $name }}]
    verbs: [get]
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $name }}
  labels: {{- include "fairlead.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}}
subjects: [{{ $account }}]
{{- if include "fairlead.hasOperator" . }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ $clusterWide }}
  labels: {{- include "fairlead.labels" . | nindent 4 }}
  annotations: {fairlead.dev/namespaces: {{ $namespaces | quote }}}
rules:
  {{- include "fairlead.clusterRules" . | nindent 2 }}
  {{- if not $namespaces }}
  {{- include "fairlead.namespacedRules" . | nindent 2 }}
  {{- end }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ $clusterWide }}
  labels: {{- include "fairlead.labels" . | nindent 4 }}
  # Other operators respect this installation's Lease only because of this object, which they find by its name label.
  annotations: {fairlead.dev/namespaces: {{ $namespaces | quote }}}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ $clusterWide }}}
subjects: [{{ $account }}]
{{- range $namespace := splitList "," $namespaces | compact }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ $clusterWide }}
  namespace: {{ $namespace | quote }}
  labels: {{- include "fairlead.labels" $ | nindent 4 }}
rules: {{- include "fairlead.namespacedRules" $ | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ $clusterWide }}
  namespace: {{ $namespace | quote }}
  labels: {{- include "fairlead.labels" $ | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $clusterWide }}}
subjects: [{{ $account }}]
{{- end }}
{{- end }}
