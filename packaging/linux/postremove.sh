#!/bin/sh
# The data directory and its user stay, even after a purge: they may hold the only copy of
# a stream.
set -e

if [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
fi
