# A headless Service, so that a Prometheus that uses neither annotations nor PodMonitors can find the operator's pods.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "fairlead.name" . }}
  labels: {{- include "fairlead.labels" . | nindent 4 }}
spec:
  clusterIP: None
  selector: {{- include "fairlead.selector" . | nindent 4 }}
  ports:
    - {name: http, port: 8080, targetPort: http}
{{- if and .Values.monitoring.podMonitor (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PodMonitor") }}
---
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "fairlead.name" . }}
  labels:
    {{- include "fairlead.labels" . | nindent 4 }}
    {{- with .Values.monitoring.podMonitorLabels }}{{ toYaml . | nindent 4 }}{{ end }}
spec:
  selector:
    matchLabels: {{- include "fairlead.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - {port: http, path: /metrics}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "fairlead.name" . | trimSuffix "-operator" }}-dashboard
  labels:
    {{- include "fairlead.labels" . | nindent 4 }}
    {{- with .Values.monitoring.dashboardLabels }}{{ toYaml . | nindent 4 }}{{ end }}
data:
  fairlead.json: |- {{- .Files.Get "dashboards/fairlead.json" | nindent 4 }}
{{- end }}
