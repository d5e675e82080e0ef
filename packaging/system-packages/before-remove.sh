#!/bin/sh
# Runs before a removal or upgrade. A removal is "remove" for dpkg, and 0 (versions left) for rpm.
set -e

# Commands that root runs keep their compile cache here.
rm -rf /usr/lib/quorate/lib/node_modules/.cache

case $1 in remove | 0) ;; *) exit 0 ;; esac
# The member of another installation is not this package's to stop.
if grep -qsP '^ExecStart=(?!/usr/(lib|bin)/quorate)' /etc/systemd/system/quorate.service; then exit 0; fi
# A unit that stayed enabled would start without its settings after a purge and a new installation.
if command -v systemctl >/dev/null; then systemctl --no-reload disable quorate.service || true; fi
if [ -d /run/systemd/system ]; then systemctl stop quorate.service || true; fi
