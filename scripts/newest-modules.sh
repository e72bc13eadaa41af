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
# This is go get -u for all modules but Millrace, which the proxy may not have. It holds raft-boltdb
# back as docs/reference/go.md says, because v2.3.1 imports a package that go-metrics v0.7.0 dropped.
boltdb=github.com/hashicorp/raft-boltdb/v2
go list -deps -f '{{if and .Module .Module.Replace}}{{join .Imports "\n"}}{{end}}' github.com/millrace/millrace/millracetest |
  grep '^[^/]*\.' | grep -v '^github.com/millrace/' | grep -vxF "$boltdb" | sort -u | xargs go get -u "$boltdb@v2.3.0"
go mod tidy
go test -count 1 ./...
