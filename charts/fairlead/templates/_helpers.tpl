{{- /* Object names include the release name, so that two releases do not collide. They have at most 63 characters. */}}
{{- define "fairlead.name" -}}
{{- $base := ternary .Release.Name (printf "%s-fairlead" .Release.Name) (contains "fairlead" .Release.Name) }}
{{- $base | trunc 54 | trimAll "-." }}-operator
{{- end }}

{{- /* The start of the names of the hooks' Jobs, which leaves room for a suffix of 8 characters. */}}
{{- define "fairlead.hook" -}}
{{- include "fairlead.name" . | trunc 55 | trimAll "-." }}
{{- end }}

{{- /* The name of a cluster-wide object. */}}
{{- define "fairlead.clusterWide" -}}
{{ .Release.Namespace }}-{{ include "fairlead.name" . }}
{{- end }}

{{- /* The operator's settings. With `--reuse-values`, Helm uses the stored values of the release, which may lack these keys. */}}
{{- define "fairlead.hasOperator" -}}
{{- if dig "enabled" true (.Values.operator | default dict) }}true{{ end }}
{{- end }}
{{- define "fairlead.namespaces" -}}
{{- dig "namespaces" list (.Values.operator | default dict) | join "," }}
{{- end }}

{{- define "fairlead.selector" -}}
app.kubernetes.io/name: fairlead-operator
app.kubernetes.io/instance: {{ .Release.Name }}
{{- end }}

{{- define "fairlead.labels" -}}
{{ include "fairlead.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- /* Flux appends build metadata to the version, with a "+" that labels do not allow. */}}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" | trunc 63 | trimAll "-._" }}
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
{{- if not .Values.runAsPlatformUser }}
runAsUser: 10001
runAsGroup: 10001
{{- end }}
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
