# A broker, and what an application needs on it. Everything can be changed here and applied again.
#
#     kubectl apply -f config/kubernetes/quickstart.yaml
#     kubectl get brokerclusters,users,exchanges,queues

# The broker. Clients in the cluster find it by its name: broker, or broker.NAMESPACE.svc from another namespace.
apiVersion: fairlead.dev/v1alpha1
kind: BrokerCluster
metadata:
  name: broker
spec:
  storage: {size: 1Gi}
---
# Who may come in. Its address, name and password are then in the Secret `app-binding`: nobody has to think of a password.
apiVersion: fairlead.dev/v1alpha1
kind: User
metadata:
  name: app
spec:
  clusterRef: {name: broker}
  permissions:
    # Regular expressions of names: it is to use every queue and exchange, and to make or delete none.
    - {vhost: /, configure: "", write: ".*", read: ".*"}
---
# Where applications publish. A topic exchange hands a message to each queue whose binding fits its routing key.
apiVersion: fairlead.dev/v1alpha1
kind: Exchange
metadata:
  name: stocks
spec:
  clusterRef: {name: broker}
  type: topic
---
# A queue that gets every message: # stands for any words.
apiVersion: fairlead.dev/v1alpha1
kind: Queue
metadata:
  name: all-stocks
spec:
  clusterRef: {name: broker}
  bindings:
    - {source: stocks, routingKey: "#"}
---
# A queue that gets those with a key like nasdaq.goog: * stands for one word. Of these it keeps the newest thousand.
apiVersion: fairlead.dev/v1alpha1
kind: Queue
metadata:
  name: nasdaq
spec:
  clusterRef: {name: broker}
  arguments: {x-max-length: 1000}
  bindings:
    - {source: stocks, routingKey: "nasdaq.*"}
