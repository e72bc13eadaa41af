#!/usr/bin/env bash
# Builds the release twice and compares the results. The second build has another folder,
# umask and time zone, no git, and an empty build cache. SECOND_GOCACHE names a cache to use
# in its place, which is faster but does not test the compiler.
set -euo pipefail
cd "$(dirname "$0")/.."

export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
make release

copy=$(mktemp -d)
trap 'rm -rf "$copy"' EXIT
umask 077
git ls-files -z --cached --others --exclude-standard | tar -c --null -T - | tar -x -m --no-same-permissions -C "$copy"
TZ=Asia/Tokyo GOCACHE=${SECOND_GOCACHE:-$copy/build/cache} make -C "$copy" release

diff dist/SHA256SUMS "$copy/dist/SHA256SUMS"
(cd "$copy/dist" && sha256sum --check --quiet SHA256SUMS)
echo "FIGURE release: $(wc -l <dist/SHA256SUMS) files are equal in two builds"
