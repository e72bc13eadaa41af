#!/usr/bin/env bash
# Unpacks promtool from Debian's package, unless PROMTOOL names one. The test then plays failures
# to the alert rules.
set -euo pipefail
cd "$(dirname "$0")/.."

if [ -z "${PROMTOOL:-}" ]; then
  export PROMTOOL=$PWD/build/prometheus/usr/bin/promtool
  mkdir -p build/prometheus
  # An installation would start a Prometheus server.
  [ -x "$PROMTOOL" ] || (cd build/prometheus && apt-get download prometheus && dpkg --extract prometheus_*.deb .)
fi
go test ./cmd/millrace/cli/monitoring -run '^TestRules_byPromtool$' -count 1 -v
