{{- if .Values.cluster.enabled }}
{{- $name := printf "%s-test" (include "fairlead.cluster" .) }}
{{- $hook := dict "helm.sh/hook" "test" "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
# `helm test`: a dedicated user sends a message through the Service and receives it.
apiVersion: fairlead.dev/v1alpha1
kind: User
metadata:
  name: {{ $name }}
  labels: {{- include "fairlead.labels" . | nindent 4 }}
  annotations: {{- merge (dict "helm.sh/hook-weight" "-1") $hook | toYaml | nindent 4 }}
spec:
  clusterRef: {name: {{ include "fairlead.cluster" . }}}
  permissions: [{vhost: /, configure: "^{{ $name }}$", write: ".*", read: "^{{ $name }}$"}]
---
apiVersion: v1
kind: Pod
metadata:
  name: {{ $name }}
  labels: {{- include "fairlead.labels" . | nindent 4 }}
  annotations: {{- toYaml $hook | nindent 4 }}
spec:
  # The broker may still be starting.
  restartPolicy: OnFailure
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext: {{- include "fairlead.podSecurity" . | nindent 4 }}
  {{- with .Values.imagePullSecrets }}
  imagePullSecrets: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- if .Values.cluster.spec.tls }}
  volumes:
    - {name: binding, secret: {secretName: {{ $name }}-binding}}
  {{- end }}
  {{- $client := printf "%s; {create: always, delete: receiver}" $name }}
  initContainers:
    - name: send
      args: [send, --content-string, it works, {{ $client | quote }}]
      {{- include "fairlead.client" . | nindent 6 }}
  containers:
    - name: receive
      args: [receive, --messages, "1", --timeout, "10", {{ $client | quote }}]
      {{- include "fairlead.client" . | nindent 6 }}
{{- end }}
