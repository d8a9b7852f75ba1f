# One of two nodes on one machine; the other is c2.yaml. docs/clusters.md says what nodes on several machines need.
listeners:
  amqp: "127.0.0.1:5670"
  http: "127.0.0.1:15670"
data_dir: ./c1-data
# For trying things out: clients need no login.
authentication:
  required: false
cluster:
  name: c1
  listen: "127.0.0.1:5680"
  peers:
    c1: "127.0.0.1:5680"
    c2: "127.0.0.1:5681"
