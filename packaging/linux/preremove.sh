#!/bin/sh
# Stops the node when the package is removed, but not when it is upgraded.
set -e

case $1 in
  remove | 0) # from dpkg and from rpm
    if [ -d /run/systemd/system ]; then
      systemctl stop millrace.service || true
    fi
    if command -v systemctl >/dev/null; then
      systemctl --no-reload disable millrace.service || true
    fi
    ;;
esac
