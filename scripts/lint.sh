#!/usr/bin/env bash
# Few linters, each with a reason:
#   gofmt        one layout, so that a diff shows only what changed
#   go vet       wrong format strings, copied locks, lost cancels
#   staticcheck  misuse of the standard library, dead code, unused names
#   errorlint    errors compared and unwrapped so that wrapping never breaks them
# Their versions are those of tools/go.mod, apart from the product's own.
set -euo pipefail
cd "$(dirname "$0")/.."

unformatted=$(git ls-files '*.go' | xargs -r gofmt -l)
if [ -n "$unformatted" ]; then
  printf 'gofmt would change:\n%s\n' "$unformatted"
  exit 1
fi
tool() { go tool -modfile=tools/go.mod "$@"; }
go vet ./...
tool staticcheck ./...
tool go-errorlint ./...
# The official client's tests are a module of their own. A new requirement of the
# product must be tidied there too, and this check says so early.
go -C integration/goclient mod tidy -diff
go -C integration/goclient vet ./...
# The release tools are a module of their own too.
staticcheck=$(tool -n staticcheck)
errorlint=$(tool -n go-errorlint)
(cd packaging && go mod tidy -diff && go vet ./... && "$staticcheck" ./... && "$errorlint" ./...)
# So is the comparison with other brokers, which builds on Linux only.
go -C integration/peers mod tidy -diff
if [ "$(go env GOOS)" = linux ]; then
  go -C integration/peers vet .
  for linter in staticcheck go-errorlint; do env -C integration/peers "$(tool -n "$linter")" .; done
fi
echo "lint: clean"
