apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/instance: broker
    app.kubernetes.io/managed-by: fairlead-operator
    app.kubernetes.io/name: fairlead
    release: prometheus
    team: shop
  name: broker
  namespace: shop
  ownerReferences:
  - apiVersion: fairlead.dev/v1alpha1
    controller: true
    kind: BrokerCluster
    name: broker
    uid: 1b4e28ba-2fa1-11d2-883f-0016d3cca427
spec:
  podMetricsEndpoints:
  - path: /metrics
    port: http
  podTargetLabels:
  - app.kubernetes.io/instance
  selector:
    matchLabels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/instance: broker
      app.kubernetes.io/name: fairlead
