#!/usr/bin/env bash
# Few linters, each with a reason:
#   gofmt        one layout, so that a diff shows only what changed
#   go vet       wrong format strings, copied locks, lost cancels
#   staticcheck  misuse of the standard library, dead code, unused names
#   errorlint    errors compared and unwrapped so that wrapping never breaks them
#   deadcode     functions that the product never calls, also exported ones
# Their versions are those of tools/go.mod, apart from the product's own.
set -euo pipefail
cd "$(dirname "$0")/.."

unformatted=$(git ls-files '*.go' | xargs -r gofmt -l)
if [ -n "$unformatted" ]; then
  printf 'gofmt would change:\n%s\n' "$unformatted"
  exit 1
fi
staticcheck=$(go tool -modfile=tools/go.mod -n staticcheck)
errorlint=$(go tool -modfile=tools/go.mod -n go-errorlint)
modules=(. examples integration/goclient integration/clients/kafka-{go,sarama} packaging)
[ "$(go env GOOS)" != linux ] || modules+=(integration/peers)
for module in "${modules[@]}"; do
  (
    cd "$module"
    # A new requirement of the product must be tidied in the other modules too.
    go mod tidy -diff
    go vet -tags cases,synctests ./...
    "$staticcheck" -tags cases,synctests ./...
    GOFLAGS="$(go env GOFLAGS) -tags=cases,synctests" "$errorlint" ./...
  )
done
scripts/deadcode.sh
# Sockets and files need other code on macOS. The long step "release" builds the whole program for it.
GOOS=darwin GOARCH=arm64 CGO_ENABLED=0 go build ./broker/... ./segstore/...
echo "lint: clean"
