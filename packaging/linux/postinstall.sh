#!/bin/sh
# Creates the user and the data directory. It never starts the node, because a node that
# starts before it is configured founds a cluster of its own. It never restarts the node
# either, because a cluster must be upgraded one node at a time.
set -e

getent group millrace >/dev/null || groupadd --system millrace
getent passwd millrace >/dev/null ||
  useradd --system --gid millrace --home-dir /var/lib/millrace --no-create-home --shell /usr/sbin/nologin millrace
[ -e /var/lib/millrace ] || install -d -o millrace -g millrace -m 0700 /var/lib/millrace
if [ "$1" = configure ] && [ ! -e /etc/millrace/millrace.toml ]; then
  install -m 0644 /usr/share/millrace/millrace.toml /etc/millrace/
fi

if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
  if systemctl is-active --quiet millrace.service; then
    echo "Millrace still runs the old version. Continue with: millrace check quorum && systemctl restart millrace"
  fi
fi
