{{- if .Values.monitoring.podMonitor }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "fairlead-standalone.name" . }}
  labels: {{- merge (include "fairlead-standalone.labels" . | fromYaml) (.Values.monitoring.podMonitorLabels | default dict) | toYaml | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "fairlead-standalone.selector" . | nindent 6 }}
  podTargetLabels: [app.kubernetes.io/instance]
  podMetricsEndpoints:
    - {port: http, path: /metrics}
{{- end }}
