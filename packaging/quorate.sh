#!/bin/sh
# Runs Quorate with the bundled Node: from any directory, through symbolic links, and also under the names of etcd's programs.
program=$(readlink -f -- "$0") || exit 1
# The image's container.sh, one directory up, sources this script.
lib=${program%/*} && lib=${lib%/bin}/lib
if ! [ -e @LOADER@ ]; then
  echo "quorate: this build is for linux-@ARCH@ with the GNU C library, and this machine has no @LOADER@." \
    "With a Node of its own (on Alpine: apk add nodejs npm), it can install the npm package instead." >&2
  exit 1
fi
# Minimal systems lack libatomic. A trial run of Node decides, but costs time, so it is skipped if the file is in a usual place.
if ! [ -e /usr/lib/@MULTIARCH@/libatomic.so.1 ] && ! [ -e /usr/lib64/libatomic.so.1 ]; then
  case $("$lib/node" --version 2>&1) in
    *libatomic.so.1*)
      echo "quorate: the bundled Node needs libatomic.so.1, and this machine lacks it." \
        "Install the package libatomic1 (Debian, Ubuntu, SUSE) or libatomic (RHEL, Fedora, Amazon Linux)." >&2
      exit 1
      ;;
  esac
fi
name=${0##*/}
case $name in
  etcd) set -- serve "$@" ;;
  etcdctl) ;; # The command knows it by the name.
  etcdutl) set -- utl "$@" ;;
  *) name=quorate ;;
esac
@HEAD@
set -- "$lib/dist/quorate.js" "$@"
# People run etcdctl as a probe. It verifies certificates itself, so this option only keeps Node from parsing its bundled CAs,
# which is a tenth of the CPU time. Node would refuse it beside another choice of CAs.
[ "$name" = etcdctl ] && [ -z "$NODE_OPTIONS$NODE_USE_SYSTEM_CA$NODE_EXTRA_CA_CERTS" ] && set -- --use-openssl-ca "$@"
# Links to Node, whose names tell processes apart: pidof etcd
exec "$lib/$name" "$@"
