apiVersion: v1
kind: Secret
metadata:
  annotations:
    argocd.argoproj.io/compare-options: IgnoreExtraneous
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/instance: broker
    app.kubernetes.io/managed-by: fairlead-operator
    app.kubernetes.io/name: fairlead
    fairlead.dev/cluster: broker
  name: broker-keys
  namespace: shop
  ownerReferences: []
stringData:
  keys.yaml: |
    bridges:
      key_file: /etc/fairlead/operator-keys/password
  metrics-token: ""
  password: secret
type: Opaque
