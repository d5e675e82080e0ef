# shellcheck shell=bash
# Takes from a shell what macOS lacks. Source it with this directory as its argument, as process 1 of new mount, network
# and PID namespaces. like-macos.cjs does the rest in each Node process.
[ $$ = 1 ] || { echo "like-macos.sh needs namespaces of its own" >&2; exit 1; }
set -e
mount -t tmpfs tmpfs /var/lib
mkdir -p /var/lib/linux/{proc,dev,bin}

# Loopback has one IPv4 address.
ip link set lo up
ip -4 addr flush dev lo
ip addr add 127.0.0.1/32 dev lo

# The temporary directory is behind a symbolic link, as long as that of macOS, and named with a slash at the end.
mkdir /var/lib/private
ln -s private /var/lib/dir
export TMPDIR=/var/lib/dir/012345678901234567890123456789012/T/
mkdir -p "$TMPDIR"

# /bin/sh is bash, and the programs of util-linux and iproute2 are missing. pgrep and ps work, so they get their /proc back.
for name in pgrep ps; do
  printf '#!/bin/sh\nexec unshare -m sh -c '\''mount -t proc proc /proc && exec "$@"'\'' sh %s "$@"\n' "$(command -v $name)" >/var/lib/linux/bin/$name
done
for name in flock script ip ss; do printf '#!/bin/sh\nexit 127\n' >/var/lib/linux/bin/$name; done
chmod +x /var/lib/linux/bin/*
mount --bind "$(command -v bash)" "$(readlink -f /bin/sh)"

# There is /dev/fd, but no /dev/full, /dev/shm, /proc, /sys or /etc/machine-id.
mount -t proc proc /var/lib/linux/proc
mount --rbind /dev /var/lib/linux/dev
mount -t tmpfs tmpfs /dev
for name in null zero random urandom tty; do touch /dev/$name && mount --bind /var/lib/linux/dev/$name /dev/$name; done
ln -s /var/lib/linux/proc/self/fd /dev/fd
ln -s fd/0 /dev/stdin && ln -s fd/1 /dev/stdout && ln -s fd/2 /dev/stderr
[ ! -e /etc/machine-id ] || mount --bind /dev/null /etc/machine-id
mount -t tmpfs tmpfs /sys
mount -t tmpfs tmpfs /proc

# On macOS this is only the soft limit, which Node raises.
ulimit -n 256
export PATH="/var/lib/linux/bin:$PATH" NODE_OPTIONS="--require=$1/like-macos.cjs"
set +e
