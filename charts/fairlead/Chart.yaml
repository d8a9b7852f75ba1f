apiVersion: v2
name: fairlead
description: The Kubernetes operator for the Fairlead AMQP broker, and optionally one broker
type: application
version: 0.1.0
appVersion: "0.1.0"
kubeVersion: ">=1.29.0-0"
