apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: broker
    app.kubernetes.io/instance: broker
    app.kubernetes.io/managed-by: fairlead-operator
    app.kubernetes.io/name: fairlead
  name: broker-external
  namespace: shop
  ownerReferences:
  - apiVersion: fairlead.dev/v1alpha1
    controller: true
    kind: BrokerCluster
    name: broker
    uid: 1b4e28ba-2fa1-11d2-883f-0016d3cca427
spec:
  externalTrafficPolicy: Local
  ports:
  - name: amqp
    port: 5672
    protocol: TCP
    targetPort: amqp
  - name: amqps
    nodePort: 30671
    port: 5671
    protocol: TCP
    targetPort: amqps
  selector:
    app.kubernetes.io/component: broker
    app.kubernetes.io/instance: broker
    app.kubernetes.io/name: fairlead
  type: LoadBalancer
