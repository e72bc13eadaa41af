#!/usr/bin/env bash
# Makes docs/console.png. It starts three nodes, publishes orders, and opens the console in Chromium.
set -euo pipefail
cd "$(dirname "$0")/.."
CONSOLE=1 CONSOLE_PICTURE=$PWD/docs/console.png go test ./integration/console -run '^TestPicture$' -count 1
