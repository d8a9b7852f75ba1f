{{- if include "fairlead.hasOperator" . }}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "fairlead.name" . }}
  labels: {{- include "fairlead.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {{- include "fairlead.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "fairlead.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}{{ toYaml . | nindent 8 }}{{ end }}
      annotations:
        kubectl.kubernetes.io/default-container: operator
        {{- if .Values.monitoring.annotations }}
        prometheus.io/scrape: "true"
        prometheus.io/port: "8080"
        prometheus.io/path: /metrics
        {{- end }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      serviceAccountName: {{ include "fairlead.name" . }}
      enableServiceLinks: false
      securityContext: {{- include "fairlead.podSecurity" . | nindent 8 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      containers:
        - name: operator
          image: {{ include "fairlead.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [run]
          env:
            - name: FAIRLEAD_BROKER_IMAGE
              value: {{ include "fairlead.brokerImage" . | quote }}
            - name: FAIRLEAD_LOG
              value: {{ .Values.logLevel | quote }}
            - name: FAIRLEAD_NAMESPACES
              value: {{ include "fairlead.namespaces" . | quote }}
            - name: FAIRLEAD_NAMESPACE_MEMORY_MIB
              value: {{ dig "namespaceMemoryMiB" 8 (.Values.operator | default dict) | int | quote }}
            - name: FAIRLEAD_POD_MONITOR_LABELS
              value: {{ .Values.monitoring.podMonitorLabels | default dict | toJson | quote }}
            - name: FAIRLEAD_NO_SCRAPE_ANNOTATIONS
              value: {{ not .Values.monitoring.annotations | quote }}
          ports:
            - {name: http, containerPort: 8080}
          livenessProbe:
            httpGet: {path: /health/live, port: http}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /health/ready, port: http}
            periodSeconds: 2
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "fairlead.containerSecurity" . | nindent 12 }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
      # Spread the replicas, so that the failure of one node or zone affects only one of them.
      topologySpreadConstraints:
        {{- range list "topology.kubernetes.io/zone" "kubernetes.io/hostname" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "fairlead.selector" $ | nindent 14 }}
        {{- end }}
---
# Node drains evict only one operator pod at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "fairlead.name" . }}
  labels: {{- include "fairlead.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "fairlead.selector" . | nindent 6 }}
{{- end }}
