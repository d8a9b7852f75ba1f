{{- /* Object names include the release name, so that two releases do not collide. */}}
{{- define "fairlead.name" -}}
{{- if contains "fairlead" .Release.Name }}{{ .Release.Name }}{{ else }}{{ .Release.Name }}-fairlead{{ end }}-operator
{{- end }}

{{- define "fairlead.selector" -}}
app.kubernetes.io/name: fairlead-operator
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "fairlead.labels" -}}
{{ include "fairlead.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
helm.sh/chart: {{ .Chart.Name }}-{{ .Chart.Version }}
{{- end }}

{{- /* The operator's image. There is no default: none is published yet. */}}
{{- define "fairlead.image" -}}
{{- if not .Values.image.repository }}
{{- fail "\n\nimage.repository is required, because no image is published yet. In a checkout of Fairlead, run:\n\n    cargo xtask image --push ADDRESS\n    helm install fairlead charts/fairlead --namespace fairlead --create-namespace --set image.repository=ADDRESS/fairlead-operator\n" }}
{{- end }}
{{- .Values.image.repository }}:{{ .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{- /* The broker's image. It defaults to the operator's repository without the suffix "-operator". */}}
{{- define "fairlead.brokerImage" -}}
{{- $beside := trimSuffix "-operator" .Values.image.repository }}
{{- if and (not .Values.brokerImage.repository) .Values.image.repository (eq $beside .Values.image.repository) }}
{{- fail (printf "\n\nimage.repository is %q, which does not end with \"-operator\": set the broker's image with --set brokerImage.repository=ADDRESS/fairlead\n" .Values.image.repository) }}
{{- end }}
{{- .Values.brokerImage.repository | default $beside }}:{{ .Values.brokerImage.tag | default .Values.image.tag | default .Chart.AppVersion }}
{{- end }}

{{- /* The pod and container settings that the Pod Security Standard `restricted` requires. */}}
{{- define "fairlead.podSecurity" -}}
runAsNonRoot: true
runAsUser: 10001
runAsGroup: 10001
seccompProfile: {type: RuntimeDefault}
{{- end }}
{{- define "fairlead.containerSecurity" -}}
allowPrivilegeEscalation: false
readOnlyRootFilesystem: true
capabilities: {drop: [ALL]}
{{- end }}

{{- define "fairlead.cluster" -}}
{{ .Values.cluster.name | default .Release.Name }}
{{- end }}

{{- /* A container for Fairlead's command-line clients. It reads the address and credentials from a User's Secret. */}}
{{- define "fairlead.client" -}}
image: {{ include "fairlead.brokerImage" . | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
envFrom:
  - secretRef: {name: {{ include "fairlead.cluster" . }}-test-binding}
{{- if .Values.cluster.spec.tls }}
env:
  - {name: FAIRLEAD_BROKER, value: "amqps://$(username)/$(password)@$(host):$(port)?cacertfile=/binding/ca.crt"}
volumeMounts:
  - {name: binding, mountPath: /binding, readOnly: true}
{{- else }}
env:
  - {name: FAIRLEAD_BROKER, value: $(username)/$(password)@$(host):$(port)}
{{- end }}
securityContext: {{- include "fairlead.containerSecurity" . | nindent 2 }}
{{- end }}
