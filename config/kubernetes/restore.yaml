# A new broker that starts from the newest backup of backup.yaml. See docs/operating/kubernetes-backups.md.
apiVersion: fairlead.dev/v1alpha1
kind: BrokerCluster
metadata:
  name: restored
spec:
  storage: {size: 1Gi}
  restore:
    storage:
      volume: {claimName: backups, path: broker}
