{{- if .Values.cluster.enabled }}
{{- $kinds := dict "vhosts" "Vhost" "exchanges" "Exchange" "queues" "Queue" "policies" "Policy" "users" "User" "bridges" "Bridge" }}
{{- /* Uninstalling the chart keeps these resources, and a new release with the same name adopts them. */}}
apiVersion: fairlead.dev/v1alpha1
kind: BrokerCluster
metadata:
  name: {{ include "fairlead.cluster" . }}
  labels: {{- include "fairlead.labels" . | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
spec: {{- toYaml .Values.cluster.spec | nindent 2 }}
{{- range $list, $kind := $kinds }}
{{- range $name, $spec := index $.Values.cluster $list }}
---
apiVersion: fairlead.dev/v1alpha1
kind: {{ $kind }}
metadata:
  name: {{ $name | quote }}
  labels: {{- include "fairlead.labels" $ | nindent 4 }}
  annotations: {helm.sh/resource-policy: keep}
spec:
  clusterRef: {name: {{ include "fairlead.cluster" $ }}}
  {{- with $spec }}{{ toYaml . | nindent 2 }}{{ end }}
{{- end }}
{{- end }}
{{- end }}
