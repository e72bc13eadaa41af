#!/usr/bin/env bash
# Checks that a user's module with millracetest passes its test after go get -u. It needs the module proxy.
set -euo pipefail
root=$(cd "$(dirname "$0")/.." && pwd)
cd "$(mktemp -d)"
trap 'rm -rf "$PWD"' EXIT

cat >shop_test.go <<'GO'
package shop

import (
	"testing"

	"github.com/millrace/millrace/millracetest"
)

func TestStart(t *testing.T) { millracetest.Start(t) }
GO
go mod init shop
go mod edit -require github.com/millrace/millrace@v0.0.0 -replace "github.com/millrace/millrace=$root"
go mod tidy
# This is go get -u for all modules but Millrace, which the proxy may not have.
go list -deps -f '{{if and .Module .Module.Replace}}{{join .Imports "\n"}}{{end}}' github.com/millrace/millrace/millracetest |
  grep '^[^/]*\.' | grep -v '^github.com/millrace/' | sort -u | xargs go get -u
go mod tidy
go test -count 1 ./...
