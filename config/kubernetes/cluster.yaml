# A cluster of three brokers with a user, an exchange and a replicated queue. It survives the loss of any one pod,
# volume or Kubernetes node.
#
#     kubectl apply -f config/kubernetes/cluster.yaml
#     kubectl get brokerclusters,queues

# The brokers. Clients connect to the Service `cluster`, which leads to any pod that is ready.
apiVersion: fairlead.dev/v1alpha1
kind: BrokerCluster
metadata:
  name: cluster
spec:
  replicas: 3
  storage: {size: 1Gi}
---
# A user. The Secret `shop-binding` has the address, the user name and a generated password.
apiVersion: fairlead.dev/v1alpha1
kind: User
metadata:
  name: shop
spec:
  clusterRef: {name: cluster}
  permissions:
    - {vhost: /, configure: "", write: ".*", read: ".*"}
---
apiVersion: fairlead.dev/v1alpha1
kind: Exchange
metadata:
  name: events
spec:
  clusterRef: {name: cluster}
  type: topic
---
# A durable queue has a replica on three pods, without any argument.
apiVersion: fairlead.dev/v1alpha1
kind: Queue
metadata:
  name: orders
spec:
  clusterRef: {name: cluster}
  bindings:
    - {source: events, routingKey: "order.*"}
