apiVersion: v1
data:
  broker-0.yaml: |
    cluster:
      adopt: true
      listen: "[::]:5680"
      lists: all
      name: broker-0
      peers:
        broker-0: broker-0.broker-pods.shop.svc:5680
        broker-1: broker-1.broker-pods.shop.svc:5680
        broker-2: broker-2.not-started.invalid:5680
      previous_secret_file: /etc/fairlead/link/previous
      secret_file: /etc/fairlead/link/password
      zone: a
    timeouts:
      leave: 2 s
  broker-1.yaml: |
    cluster:
      adopt: true
      listen: "[::]:5680"
      lists: all
      name: broker-1
      peers:
        broker-0: broker-0.broker-pods.shop.svc:5680
        broker-1: broker-1.broker-pods.shop.svc:5680
        broker-2: broker-2.not-started.invalid:5680
      previous_secret_file: /etc/fairlead/link/previous
      secret_file: /etc/fairlead/link/password
    timeouts:
      leave: 2 s
  broker-2.yaml: |
    cluster:
      adopt: true
      listen: "[::]:5680"
      lists: all
      name: broker-2
      peers:
        broker-0: broker-0.broker-pods.shop.svc:5680
        broker-1: broker-1.broker-pods.shop.svc:5680
        broker-2: broker-2.broker-pods.shop.svc:5680
      previous_secret_file: /etc/fairlead/link/previous
      secret_file: /etc/fairlead/link/password
      zone: "1"
    timeouts:
      leave: 2 s
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/instance: broker
    app.kubernetes.io/managed-by: fairlead-operator
    app.kubernetes.io/name: fairlead
  name: broker-cluster
  namespace: shop
  ownerReferences:
  - apiVersion: fairlead.dev/v1alpha1
    controller: true
    kind: BrokerCluster
    name: broker
    uid: 1b4e28ba-2fa1-11d2-883f-0016d3cca427
