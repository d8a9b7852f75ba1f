apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/instance: broker
    app.kubernetes.io/managed-by: fairlead-operator
    app.kubernetes.io/name: fairlead
  name: broker
  namespace: shop
  ownerReferences:
  - apiVersion: fairlead.dev/v1alpha1
    controller: true
    kind: BrokerCluster
    name: broker
    uid: 1b4e28ba-2fa1-11d2-883f-0016d3cca427
spec:
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: broker
          app.kubernetes.io/instance: broker
          app.kubernetes.io/name: fairlead
    ports:
    - port: 5680
      protocol: TCP
  - ports:
    - port: 5672
      protocol: TCP
    - port: 5671
      protocol: TCP
    - port: 15672
      protocol: TCP
    - port: 15671
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: broker
      app.kubernetes.io/instance: broker
      app.kubernetes.io/name: fairlead
  policyTypes:
  - Ingress
