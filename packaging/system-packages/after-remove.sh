#!/bin/sh
# Runs after a removal, purge or upgrade. The data, the logs and the user who owns them always stay.
set -e

if [ -d /run/systemd/system ]; then systemctl daemon-reload || true; fi

case $1 in
  remove | purge | 0)
    if [ -e /var/lib/quorate/data ]; then echo "quorate: the member's data stays in $(readlink -f /var/lib/quorate)"; fi
    ;;
esac
