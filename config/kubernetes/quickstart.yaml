# A broker with a user, an exchange and two queues. You can edit this file and apply it again.
#
#     kubectl apply -f config/kubernetes/quickstart.yaml
#     kubectl get brokerclusters,users,exchanges,queues

# The broker. Its host name is `broker` in the same namespace, and broker.NAMESPACE.svc in other namespaces.
apiVersion: fairlead.dev/v1alpha1
kind: BrokerCluster
metadata:
  name: broker
spec:
  storage: {size: 1Gi}
---
# A user. The operator generates a password, and writes it with the address and user name to the Secret `app-binding`.
apiVersion: fairlead.dev/v1alpha1
kind: User
metadata:
  name: app
spec:
  clusterRef: {name: broker}
  permissions:
    # Regular expressions for names. This user may use every queue and exchange, but may not declare or delete any.
    - {vhost: /, configure: "", write: ".*", read: ".*"}
---
# The exchange to publish to. A topic exchange routes a message to each queue whose binding matches the routing key.
apiVersion: fairlead.dev/v1alpha1
kind: Exchange
metadata:
  name: stocks
spec:
  clusterRef: {name: broker}
  type: topic
---
# A queue that receives every message: # matches any number of words.
apiVersion: fairlead.dev/v1alpha1
kind: Queue
metadata:
  name: all-stocks
spec:
  clusterRef: {name: broker}
  bindings:
    - {source: stocks, routingKey: "#"}
---
# A queue that receives messages with keys such as nasdaq.goog: * matches one word. It keeps the newest 1000 messages.
apiVersion: fairlead.dev/v1alpha1
kind: Queue
metadata:
  name: nasdaq
spec:
  clusterRef: {name: broker}
  arguments: {x-max-length: 1000}
  bindings:
    - {source: stocks, routingKey: "nasdaq.*"}
