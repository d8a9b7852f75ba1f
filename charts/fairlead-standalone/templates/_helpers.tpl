{{- /* A name is never shortened, because the application's chart has to predict it. */}}
{{- define "fairlead-standalone.name" -}}
{{- $name := .Values.fullnameOverride | default (printf "%s-%s" .Release.Name .Chart.Name) }}
{{- if not (regexMatch "^[a-z]([-a-z0-9]{0,50}[a-z0-9])?$" $name) }}
{{- fail (printf "the broker's name is %q, expected at most 52 characters from a-z, 0-9 and '-', starting with a letter: set fullnameOverride" $name) }}
{{- end }}
{{- $name }}
{{- end }}

{{- /* The operator uses the same labels, and `kubectl fairlead` finds brokers by them. */}}
{{- define "fairlead-standalone.selector" -}}
app.kubernetes.io/name: fairlead
app.kubernetes.io/instance: {{ include "fairlead-standalone.name" . }}
app.kubernetes.io/component: broker
{{- end }}

{{- define "fairlead-standalone.labels" -}}
{{ include "fairlead-standalone.selector" . }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- /* The settings that the broker's pod and the test's pod share. They meet the Pod Security Standard `restricted`. */}}
{{- define "fairlead-standalone.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  {{- if not .Values.runAsPlatformUser }}
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  {{- end }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- define "fairlead-standalone.container" -}}
{{- $repository := required "image.repository is required, because no image is published yet: build one with `cargo xtask image --push ADDRESS`, and set ADDRESS/fairlead" .Values.image.repository -}}
image: {{ printf "%s:%s" $repository (.Values.image.tag | default .Chart.AppVersion) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}
