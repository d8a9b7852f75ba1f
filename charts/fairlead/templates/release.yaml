{{- if include "fairlead.hasOperator" . }}
# Removes Fairlead's finalizers before the chart is uninstalled. Otherwise, a namespace with Fairlead resources could not
# be deleted once the operator is gone. Brokers and their data are kept.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "fairlead.hook" . }}-release
  labels: {{- include "fairlead.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-delete
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 3
  activeDeadlineSeconds: 120
  template:
    spec:
      serviceAccountName: {{ include "fairlead.name" . }}
      restartPolicy: Never
      enableServiceLinks: false
      securityContext: {{- include "fairlead.podSecurity" . | nindent 8 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: release
          image: {{ include "fairlead.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: [release]
          env:
            - {name: FAIRLEAD_NAMESPACES, value: {{ include "fairlead.namespaces" . | quote }}}
            - {name: FAIRLEAD_SERVICE_ACCOUNT, value: {{ include "fairlead.name" . }}}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "fairlead.containerSecurity" . | nindent 12 }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
