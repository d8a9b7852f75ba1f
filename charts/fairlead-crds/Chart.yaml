apiVersion: v2
name: fairlead-crds
description: The CRDs of Fairlead (BrokerCluster, Vhost, Exchange, Queue, Policy, User, Bridge, Backup)
type: application
version: 0.1.0
appVersion: "0.1.0"
kubeVersion: ">=1.29.0-0"
