apiVersion: v2
name: fairlead-standalone
description: One Fairlead broker without the operator or CRDs, as a dependency of an application's chart
type: application
version: 1.0.0-rc.1
appVersion: "1.0.0-rc.1"
kubeVersion: ">=1.29.0-0"
