#!/bin/sh
# The data directory and its user stay, even after a purge: they may hold the only copy of
# a stream.
set -e

# The unit is gone by now, so systemctl can't disable it.
if [ "$1" = purge ]; then
  rm -f /etc/systemd/system/*.wants/millrace.service /etc/millrace/millrace.toml
fi

if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
fi
