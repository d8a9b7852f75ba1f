# A claim template of the StatefulSet would be immutable, so that an upgrade could not expand the volume.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: {{ include "fairlead-standalone.name" . }}-data
  labels: {{- include "fairlead-standalone.labels" . | nindent 4 }}
  annotations:
    helm.sh/resource-policy: keep
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
spec:
  accessModes: [ReadWriteOnce]
  {{- with .Values.storage.className }}
  storageClassName: {{ quote . }}
  {{- end }}
  resources:
    requests: {storage: {{ quote .Values.storage.size }}}
