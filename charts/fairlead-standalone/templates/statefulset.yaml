{{- $name := include "fairlead-standalone.name" . }}
{{- $annotations := dict "fairlead.dev/values-sha256" (pick .Values "auth" "config" "definitions" | toJson | sha256sum) }}
{{- if .Values.monitoring.annotations }}
{{- $_ := merge $annotations (dict "prometheus.io/scrape" "true" "prometheus.io/port" "15672" "prometheus.io/path" "/metrics") }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels: {{- include "fairlead-standalone.labels" . | nindent 4 }}
spec:
  replicas: 1
  serviceName: {{ $name }}
  # With the default policy, an upgrade or a rollback would never replace a pod that cannot start.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "fairlead-standalone.selector" . | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (include "fairlead-standalone.labels" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      annotations: {{- merge $annotations (.Values.podAnnotations | default dict) | toYaml | nindent 8 }}
    spec:
      {{- include "fairlead-standalone.pod" . | nindent 6 }}
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      terminationGracePeriodSeconds: 60
      containers:
        - name: broker
          {{- include "fairlead-standalone.container" . | nindent 10 }}
          args: [--config, /etc/fairlead, --data-dir, /var/lib/fairlead]
          ports:
            - {name: amqp, containerPort: 5672}
            - {name: http, containerPort: 15672}
          resources: {{ toJson .Values.resources }}
          startupProbe: {httpGet: {path: /health/live, port: http}, periodSeconds: 1, failureThreshold: 600}
          livenessProbe: {httpGet: {path: /health/live, port: http}, timeoutSeconds: 5}
          readinessProbe: {httpGet: {path: /health/ready, port: http}, periodSeconds: 1, timeoutSeconds: 2}
          volumeMounts:
            - {name: config, mountPath: /etc/fairlead, readOnly: true}
            - {name: data, mountPath: /var/lib/fairlead}
      volumes:
        - name: config
          projected:
            sources:
              - secret: {name: {{ $name }}-config}
              {{- with .Values.auth.existingSecret }}
              - secret: {name: {{ quote . }}, items: [{key: password, path: password}]}
              {{- end }}
        - name: data
          persistentVolumeClaim: {claimName: {{ $name }}-data}
