#!/usr/bin/env bash
# Prints how many cores two busy processes get now: 1 or 2. A virtual machine on a crowded host
# shows more cores than it has.
set -euo pipefail

TIMEFORMAT=%P
percent=$(exec 2>&1 && time (
  for _ in 1 2; do timeout 2 sh -c 'while :; do :; done' & done
  wait
))
echo $((${percent%[.,]*} >= 150 ? 2 : 1))
