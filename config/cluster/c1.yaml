# One of two nodes on one machine; the other is c2.yaml. For nodes on separate machines, see docs/clusters.md.
listeners:
  amqp: "127.0.0.1:5670"
  http: "127.0.0.1:15670"
data_dir: ./c1-data
# For local experiments only: authentication is disabled.
authentication:
  required: false
cluster:
  name: c1
  listen: "127.0.0.1:5680"
  peers:
    c1: "127.0.0.1:5680"
    c2: "127.0.0.1:5681"
