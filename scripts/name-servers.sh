#!/usr/bin/env bash
# Runs a command in a network namespace with two name servers, which resolve every name in millrace.test to 127.0.0.1.
# The command finds the first server's process id in FIRST_NAME_SERVER, and can silence it with SIGSTOP.
# It needs root and dnsmasq.
set -euo pipefail

if [ $$ != 1 ]; then # the servers end with the namespace's first process
  exec unshare --net --mount --pid --fork --mount-proc --kill-child "$0" "$@"
fi

serve() { # address
  dnsmasq --keep-in-foreground --conf-file=/dev/null --pid-file= --no-resolv --no-hosts \
    --bind-interfaces --listen-address="$1" --local=/millrace.test/ --address=/millrace.test/127.0.0.1 &
}

ip link set lo up
serve 127.0.0.53
export FIRST_NAME_SERVER=$!
serve 127.0.0.54
settings=$(mktemp)
trap 'rm -f "$settings"' EXIT
printf 'nameserver %s\n' 127.0.0.53 127.0.0.54 >"$settings"
mount --bind "$settings" /etc/resolv.conf
"$@"
