{{- with .Values.storageClass }}
{{- if .name }}
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata:
  name: {{ .name }}
  labels: {{- include "fairlead.labels" $ | nindent 4 }}
  # Kept on uninstall, because existing volumes need their StorageClass to be expanded.
  annotations: {helm.sh/resource-policy: keep}
provisioner: {{ required "storageClass.provisioner is required when storageClass.name is set" .provisioner }}
{{- with .parameters }}
parameters: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .reclaimPolicy }}
reclaimPolicy: {{ . }}
{{- end }}
# The volume is created in the zone where its pod is scheduled.
volumeBindingMode: WaitForFirstConsumer
allowVolumeExpansion: true
{{- end }}
{{- end }}
