#!/bin/sh
# Stops the node when the package is removed, but not when it is upgraded.
set -e

case $1 in
  remove | 0) # from dpkg and from rpm
    if [ -d /run/systemd/system ]; then
      systemctl stop millrace.service || true
    fi
    ;;
esac

# dpkg keeps the settings until a purge, so the node stays enabled for a reinstallation. rpm moves
# them away, and a reinstalled node must not start without them.
if [ "$1" = 0 ] && command -v systemctl >/dev/null; then
  systemctl --no-reload disable millrace.service || true
fi
