apiVersion: v2
name: fairlead-crds
description: The CRDs of Fairlead (BrokerCluster, Vhost, Exchange, Queue, Policy, User, Bridge, Backup)
type: application
version: 1.0.0-rc.1
appVersion: "1.0.0-rc.1"
kubeVersion: ">=1.29.0-0"
