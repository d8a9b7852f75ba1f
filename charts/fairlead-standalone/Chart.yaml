apiVersion: v2
name: fairlead-standalone
description: One Fairlead broker without the operator or CRDs, as a dependency of an application's chart
type: application
version: 0.1.0
appVersion: "0.1.0"
kubeVersion: ">=1.29.0-0"
