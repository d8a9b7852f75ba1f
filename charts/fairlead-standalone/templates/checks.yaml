{{- $config := .Values.config | default dict }}
{{- range $key, $_ := pick $config "data_dir" "definitions" }}
{{- fail (printf "config.%s is set, expected no value, because the chart sets it" $key) }}
{{- end }}
{{- range $key, $_ := pick $config "cluster" "tls" }}
{{- fail (printf "config.%s is set, expected no value: clusters and TLS need Fairlead's operator" $key) }}
{{- end }}
{{- range $key, $_ := pick ($config.listeners | default dict) "amqp" "http" "mqtt" "stomp" "mqtt_websocket" "stomp_websocket" }}
{{- fail (printf "config.listeners.%s is set, expected no value, because the Service has fixed ports" $key) }}
{{- end }}
{{- if and .Values.auth.password .Values.auth.existingSecret }}
{{- fail "auth.password is set together with auth.existingSecret, expected only one of them" }}
{{- end }}
{{- if and (eq .Values.auth.username "guest") (not (dig "authentication" "guest_from_anywhere" false $config)) }}
{{- fail "auth.username is guest, who cannot log in from other pods: choose another name, or set config.authentication.guest_from_anywhere" }}
{{- end }}
