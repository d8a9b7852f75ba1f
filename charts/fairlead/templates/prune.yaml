{{- if .Values.cluster.enabled }}
# Deletes the resources that were removed from the values. Helm keeps them, because they are annotated to survive
# `helm uninstall`.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "fairlead.hook" . }}-prune
  labels: {{- include "fairlead.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-upgrade,post-rollback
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
        - name: prune
          image: {{ include "fairlead.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - prune
            - --release={{ .Release.Name }}
            - --cluster={{ include "fairlead.cluster" . }}
            {{- range $list := list "vhosts" "exchanges" "queues" "policies" "users" "bridges" }}
            {{- range $name, $_ := index $.Values.cluster $list }}
            - {{ printf "%s/%s" $list $name | quote }}
            {{- end }}
            {{- end }}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "fairlead.containerSecurity" . | nindent 12 }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
