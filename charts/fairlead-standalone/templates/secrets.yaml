{{- $name := include "fairlead-standalone.name" . }}
{{- $user := dict "name" .Values.auth.username "tags" (list "administrator") }}
{{- if .Values.auth.existingSecret }}
{{- $_ := set $user "password_file" "/etc/fairlead/password" }}
{{- else }}
{{- $stored := lookup "v1" "Secret" .Release.Namespace (printf "%s-admin" $name) | dig "data" "password" "" | b64dec }}
{{- $password := coalesce .Values.auth.password $stored (randAlphaNum 32) }}
{{- $_ := set $user "password" $password }}
{{- $host := printf "%s.%s.svc" $name .Release.Namespace }}
# The keys follow the Service Binding specification, like those of the operator's Secrets.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-admin
  labels: {{- include "fairlead-standalone.labels" . | nindent 4 }}
data:
  type: {{ b64enc "rabbitmq" }}
  provider: {{ b64enc "fairlead" }}
  host: {{ b64enc $host }}
  port: {{ b64enc "5672" }}
  virtual-host: {{ b64enc "/" }}
  username: {{ b64enc $user.name | quote }}
  password: {{ b64enc $password | quote }}
  uri: {{ printf "amqp://%s:%s@%s:5672/%%2F" $user.name (urlquery $password | replace "+" "%20") $host | b64enc }}
{{- end }}
{{- $own := dict
  "users" (list $user)
  "authentication" (dict "plain_without_tls" true)
  "logging" (dict "format" "json")
  "management" (dict "trust_loopback" false)
  "timeouts" (dict "drain" "5 s")
}}
---
# A Secret, because the configuration and the definitions can contain passwords. The later file takes precedence.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-config
  labels: {{- include "fairlead-standalone.labels" . | nindent 4 }}
data:
  {{- with .Values.definitions }}
  {{- $_ := set $own "definitions" "/etc/fairlead/definitions.json" }}
  definitions.json: {{ ternary . (toJson .) (kindIs "string" .) | b64enc }}
  {{- end }}
  chart.yaml: {{ toPrettyJson $own | b64enc }}
  values.yaml: {{ .Values.config | default dict | toPrettyJson | b64enc }}
