# One of two nodes on one machine; the other is c1.yaml. For nodes on separate machines, see docs/clusters.md.
listeners:
  amqp: "127.0.0.1:5671"
  http: "127.0.0.1:15671"
data_dir: ./c2-data
# For local experiments only: authentication is disabled.
authentication:
  required: false
cluster:
  name: c2
  listen: "127.0.0.1:5681"
  peers:
    c1: "127.0.0.1:5680"
    c2: "127.0.0.1:5681"
