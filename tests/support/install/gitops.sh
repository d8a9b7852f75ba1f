#!/bin/bash
# gitops.sh HELM_VERSION: installs that Helm into ./environment, and kstatus and Argo CD's Lua interpreter as the
# dependencies of a Go module in this directory. A module in the repository would make CI compile Kubernetes' types.
set -euo pipefail
"$(dirname "$0")/helm.sh" "$1"
go mod init fairlead.test/gitops
go get sigs.k8s.io/cli-utils/pkg/kstatus/status@v0.37.2 github.com/yuin/gopher-lua@v1.1.2
go build sigs.k8s.io/cli-utils/pkg/kstatus/status github.com/yuin/gopher-lua
