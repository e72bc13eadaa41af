#!/usr/bin/env bash
# Fails if the product has a function that neither the program nor a user of the stable packages can reach.
# Tests are no roots, so a function that only tests call fails too: move it into them.
# deadcode takes the exported methods of any type that is stored in an interface for reachable, because of reflection.
set -euo pipefail
cd "$(dirname "$0")/.."

module=$(go list -m)
support='(^|/)(integration|[a-z]*test)(/|$)' # the tests' support may have what only tests call
stable=$(sed -n '/^## Stable packages/,/^Structs may/s/^| `\([a-z/]*\)` |.*/\1/p' docs/reference/go.md)

# deadcode starts only from main packages, so this writes one that uses all that the stable packages export.
# A value of a type makes its exported methods reachable. The underscore hides the folder from ./... .
roots=build/_deadcode
rm -rf "$roots" && mkdir -p "$roots"
echo 'package main; var roots []any; func main() {}' > "$roots/main.go"
for package in $stable; do
  {
    echo "package main; import p \"$module/$package\"; func init() { roots = append(roots,"
    go doc -all "./$package" | sed -nE 's/^func ([A-Z][[:alnum:]]*)\(.*/p.\1,/p; s/^type ([A-Z][[:alnum:]]*) .*/new(p.\1),/p'
    echo ') }'
  } > "$roots/${package//\//-}.go"
done

mapfile -t product < <(go list ./... | grep -vE "$support")
dead=$(go tool -modfile=tools/go.mod deadcode "./$roots" "${product[@]}")
# millracetest imports some of the support.
if grep -vE -e "$support" -e '^$' <<< "$dead"; then
  exit 1
fi
