{{- $name := include "fairlead-standalone.name" . }}
{{- $queue := printf "%s-test; {create: always, delete: receiver}" $name }}
{{- define "fairlead-standalone.client" }}
{{- $name := include "fairlead-standalone.name" . }}
{{- include "fairlead-standalone.container" . }}
env:
  - name: PASSWORD
    valueFrom:
      secretKeyRef: {name: {{ .Values.auth.existingSecret | default (printf "%s-admin" $name) | quote }}, key: password}
  - {name: FAIRLEAD_BROKER, value: "{{ .Values.auth.username }}/$(PASSWORD)@{{ $name }}:5672"}
resources:
  requests: {cpu: 10m, memory: 32Mi}
  limits: {cpu: 500m, memory: 128Mi}
{{- end }}
# `helm test` sends a message through the Service and receives it. The pod lacks the labels that the Service selects.
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}-test
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  # The broker may still be starting.
  restartPolicy: OnFailure
  activeDeadlineSeconds: 240
  {{- include "fairlead-standalone.pod" . | nindent 2 }}
  initContainers:
    - name: send
      args: [send, --content-string, it works, {{ quote $queue }}]
      {{- include "fairlead-standalone.client" . | nindent 6 }}
  containers:
    - name: receive
      # With a timeout, the command would succeed without a message.
      args: [receive, --messages, "1", --forever, {{ quote $queue }}]
      {{- include "fairlead-standalone.client" . | nindent 6 }}
