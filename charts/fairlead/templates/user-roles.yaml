{{- if and (include "fairlead.hasOperator" .) (dig "aggregatedRoles" true (.Values.operator | default dict)) }}
{{- $kinds := "brokerclusters, brokerclusters/scale, backups, vhosts, exchanges, queues, policies, users, bridges" }}
# Kubernetes adds these rules to its standard roles.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "fairlead.clusterWide" . }}-edit
  labels:
    {{- include "fairlead.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
rules:
  - apiGroups: [fairlead.dev]
    resources: [{{ $kinds }}]
    verbs: [get, list, watch, create, update, patch, delete, deletecollection]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "fairlead.clusterWide" . }}-view
  labels:
    {{- include "fairlead.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [fairlead.dev]
    resources: [{{ $kinds }}]
    verbs: [get, list, watch]
{{- end }}
