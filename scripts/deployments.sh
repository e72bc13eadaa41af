#!/usr/bin/env bash
# Tests the release on real Kubernetes or Docker, which runtime.sh starts.
#
#   deployments.sh kubernetes|docker
#
# RUN chooses tests by the start of their names' second part, as in RUN='kafka|scaling'. DIST names a
# release that is already built. To use an existing cluster, name its context, and a command that
# gives it an image archive:
#
#   TEST_KUBE_CONTEXT=kind-kind TEST_KUBE_LOAD='kind load image-archive' deployments.sh kubernetes
#
# Exit code 77 means that tests were skipped, as the loss of a zone is in such a cluster.
set -euo pipefail
cd "$(dirname "$0")/.."
export CGO_ENABLED=0 GOFLAGS='-trimpath -buildvcs=false'

runtime=${1:-}
tests="^Test${runtime^}_(${RUN:-.})"
case $runtime in
docker) inside=(scripts/runtime.sh docker env TEST_BOX=docker) ;;
kubernetes) inside=(env -u ZONES scripts/runtime.sh kubernetes env TEST_BOX=kubernetes TEST_KUBE_CONTEXT=box TEST_KUBE_LOAD=load-image) ;;
*) echo "usage: $0 kubernetes|docker" >&2 && exit 2 ;;
esac
if [[ $runtime = kubernetes && -n ${TEST_KUBE_CONTEXT:-} ]]; then
  : "${TEST_KUBE_LOAD:?name a command that loads an image archive}"
  hash kubectl helm openssl || exit 77
  inside=(env -u TEST_BOX)
else
  scripts/runtime.sh install
  hash kcat 2>/dev/null || { apt-get -qq update && apt-get -qq install -y --no-install-recommends kcat; }
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT TERM HUP
[ -n "${DIST:-}" ] || go -C packaging run . -platforms host -out "$work/dist"
go -C packaging test -c -o "$work/test"

read -r version commit < <(sed -n 's/.*newRelease("\(.*\)", "\(.*\)")/\1 \2/p' integration/harness/released.go | tail -n 1)
previous=$PWD/build/released/$commit/dist
if [[ TestKubernetes_upgrade =~ $tests && ! -e $previous/SHA256SUMS ]]; then
  git archive --prefix previous/ "$commit" | tar -x -C "$work"
  SOURCE_DATE_EPOCH=1 go -C "$work/previous/packaging" run . -platforms host -version "$version.0" -out "$previous"
fi

"${inside[@]}" DIST="$(realpath "${DIST:-$work/dist}")" PREVIOUS_DIST="$previous" PACKAGING_TEST_ISOLATED=no \
  env -C packaging "$work/test" -test.run "$tests" -test.timeout 0 -test.v | tee "$work/log"
if grep -e '--- SKIP' -e 'no tests to run' "$work/log"; then
  exit 77
fi
