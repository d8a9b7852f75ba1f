# One backup of the broker in quickstart.yaml, on a volume. See docs/operating/kubernetes-backups.md.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: backups
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Gi}}
---
apiVersion: fairlead.dev/v1alpha1
kind: Backup
metadata:
  name: once
spec:
  clusterRef: {name: broker}
  storage:
    volume: {claimName: backups, path: broker}
