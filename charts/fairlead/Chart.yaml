apiVersion: v2
name: fairlead
description: The Kubernetes operator for the Fairlead AMQP broker, and optionally one broker
type: application
version: 1.0.0-rc.1
appVersion: "1.0.0-rc.1"
kubeVersion: ">=1.29.0-0"
