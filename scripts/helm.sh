#!/usr/bin/env bash
# Builds Helm from its Go module, unless HELM names one. The tests then render the chart, validate
# it and run its pods.
set -euo pipefail
cd "$(dirname "$0")/.."

export CGO_ENABLED=0 GOFLAGS='-trimpath -buildvcs=false'
if [ -z "${HELM:-}" ]; then
  export HELM=$PWD/build/helm
  # Helm runs for seconds here, so the time to compile it matters more than its speed.
  go -C tools/helm build -gcflags='all=-N -l -dwarf=false' -ldflags='-s -w' -o "$HELM" helm.sh/helm/v4/cmd/helm
fi

# One of Helm's dependencies carries the OpenAPI description of Kubernetes.
go -C tools/helm mod download k8s.io/cli-runtime
KUBERNETES_API=$(go -C tools/helm list -m -f '{{.Dir}}' k8s.io/cli-runtime)/artifacts/openapi/swagger.json \
  go -C packaging test -run '^TestChart_' -count 1 -timeout 30m -v
