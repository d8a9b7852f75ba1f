{{- if include "fairlead.hasOperator" . }}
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
  labels: {{- include "fairlead.monitoringLabels" (list . .Values.monitoring.podMonitorLabels) | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "fairlead.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - {port: http, path: /metrics}
{{- end }}
{{- if and .Values.monitoring.prometheusRule (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PrometheusRule") }}
{{- $alerts := .Files.Get "alerts.yaml" | fromYaml }}
{{- range $group := $alerts.groups }}
{{- range $rule := $group.rules }}
{{- /* Grafana and most notification templates look for the link in `runbook_url`. */}}
{{- with and $rule.alert $.Values.monitoring.runbookUrl }}
{{- $_ := set $rule.annotations "runbook_url" (printf "%s#%s" . (last (splitList "#" $rule.annotations.runbook))) }}
{{- end }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "fairlead.name" . | trimSuffix "-operator" }}-alerts
  labels: {{- include "fairlead.monitoringLabels" (list . .Values.monitoring.podMonitorLabels .Values.monitoring.prometheusRuleLabels) | nindent 4 }}
spec: {{- toYaml $alerts | nindent 2 }}
{{- end }}
{{- if .Values.monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "fairlead.name" . | trimSuffix "-operator" }}-dashboard
  labels: {{- include "fairlead.monitoringLabels" (list . .Values.monitoring.dashboardLabels) | nindent 4 }}
data: {{- (.Files.Glob "dashboards/*.json").AsConfig | nindent 2 }}
{{- end }}
{{- end }}

{{- /* Takes a list of the chart's context and maps of labels. A later map overrides earlier labels, so no key appears twice. */}}
{{- define "fairlead.monitoringLabels" -}}
{{- $labels := include "fairlead.labels" (first .) | fromYaml }}
{{- range $more := rest . }}
{{- range $key, $value := $more }}{{ $_ := set $labels $key $value }}{{ end }}
{{- end }}
{{- toYaml $labels }}
{{- end }}
