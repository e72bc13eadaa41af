#!/usr/bin/env bash
# Prints why a step failed, from its output in the file $1: the last messages of each failed
# test, without the logs of nodes. If no test failed, it prints the end of the file.
set -euo pipefail

summary=$(awk -v most=8 '
  function report(   i, j, name) {
    for (i = 1; i <= failures; i++) {
      name = failed[i]
      print "--- FAIL: " name
      for (j = count[name] > most ? count[name] - most + 1 : 1; j <= count[name]; j++) print said[name, j]
    }
    failures = 0
    split("", count)
  }
  # go test names the test above its messages, with -v and without.
  /^=== (RUN|CONT|NAME) / { test = $3; more = 0; next }
  /^ *--- (PASS|SKIP): / { more = 0; next }
  /^ *--- FAIL: / { test = failed[++failures] = $3; more = 0; next }
  /^(ok|FAIL)[ \t]/ { report(); if ($1 == "FAIL") print; more = crash = 0; next }
  /^rerun\.sh: the failure is final/ { print; next }
  /^(panic: |fatal error: |SIG[A-Z]+: |ThreadSanitizer: |WARNING: DATA RACE)/ { crash = 24 }
  crash > 0 { crash--; print; next }
  /^[^ ]+\.go:[0-9]+:[0-9]+: / { print; next }
  /^ +FAIL: [^ ]+\.txtar:/ { said[test, ++count[test]] = substr($0, 1, 400); next }
  /^ +[^ ]+\.go:[0-9]+: / {
    more = 0
    if (/\.go:[0-9]+: (FIGURE |log of |[-0-9]+T[:.0-9]+[^ ]* \[[A-Z]+\])/) next
    said[test, ++count[test]] = substr($0, 1, 400)
    more = 3
    next
  }
  more > 0 && /^ / { more--; said[test, count[test]] = said[test, count[test]] "\n" substr($0, 1, 200) }
  END { report() }
' "$1" | sed -n 1,120p)

if [ -n "$summary" ]; then echo "$summary"; else tail -n 40 "$1" | cut -c 1-400; fi
