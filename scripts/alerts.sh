#!/usr/bin/env bash
# Plays invented failures, and the metrics of real nodes, to the alert rules.
set -euo pipefail
cd "$(dirname "$0")/.."

export PROMTOOL=${PROMTOOL:-$PWD/build/promtool}
scripts/promtool.sh "$PROMTOOL"
go test ./cmd/millrace/cli/monitoring -run '^TestRules_byPromtool$' -count 1 -v
go test -tags cases ./integration/cases/bucket -run '^TestAlerts_' -count 1 -v
