{{- if .Values.cluster.definitions }}
{{- if not .Values.cluster.enabled }}
{{- fail "cluster.definitions requires cluster.enabled=true" }}
{{- end }}
{{- $cluster := include "fairlead.cluster" . }}
{{- $name := printf "%s-import" $cluster }}
{{- $host := printf "%s.%s.svc" $cluster .Release.Namespace }}
{{- $tls := .Values.cluster.spec.tls }}
{{- $hook := dict "helm.sh/hook" "post-install,post-upgrade" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
# Definitions contain password hashes, so they are stored in a Secret.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  labels: {{- include "fairlead.labels" . | nindent 4 }}
  annotations: {{- merge (dict "helm.sh/hook-weight" "-1") $hook | toYaml | nindent 4 }}
data:
  definitions.json: {{ .Values.cluster.definitions | b64enc | quote }}
---
# If the broker rejects the file, this Job fails and the broker is unchanged.
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}
  labels: {{- include "fairlead.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: post-install,post-upgrade
    # The Job is kept, because its log lists the definitions that could not be imported.
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  # The broker may still be starting. The retries take about five minutes.
  backoffLimit: 5
  ttlSecondsAfterFinished: 86400
  template:
    spec:
      restartPolicy: Never
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {{- include "fairlead.podSecurity" . | nindent 8 }}
      {{- with .Values.imagePullSecrets }}
      imagePullSecrets: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      volumes:
        - name: import
          projected:
            sources:
              - secret: {name: {{ $name }}}
              {{- if $tls }}
              - secret: {name: {{ $tls.secretName }}, items: [{key: ca.crt, path: ca.crt}]}
              {{- end }}
      containers:
        - name: import
          image: {{ include "fairlead.brokerImage" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          # Argo CD runs this hook at every sync, which must not reset passwords that were changed since.
          args: [ctl, definitions, import, --if-changed, /import/definitions.json]
          env:
            - {name: FAIRLEAD_USER, valueFrom: {secretKeyRef: {name: {{ $cluster }}-admin, key: username}}}
            - {name: FAIRLEAD_PASSWORD, valueFrom: {secretKeyRef: {name: {{ $cluster }}-admin, key: password}}}
            {{- if $tls }}
            - {name: FAIRLEAD_URL, value: "https://{{ $host }}:15671"}
            - {name: FAIRLEAD_CACERT, value: /import/ca.crt}
            {{- else }}
            - {name: FAIRLEAD_URL, value: "http://{{ $host }}:15672"}
            {{- end }}
          volumeMounts:
            - {name: import, mountPath: /import, readOnly: true}
          resources: {{- toYaml .Values.resources | nindent 12 }}
          securityContext: {{- include "fairlead.containerSecurity" . | nindent 12 }}
{{- end }}
