#!/bin/sh
# `quorate` and `etcd` in the image. Without a configuration file a member gets values that suit a container where neither a flag nor
# a variable gives another. The image itself sets no variables, because members refuse a flag beside its variable.
program=${0##*/}

# given FLAG VARIABLE
given() {
  case $flags in *" $1 "*) return 0 ;; esac
  [ -n "$(printenv "$2")" ]
}

# suits FLAG VARIABLE VALUE: fails if the user has given another.
suits() {
  ! given "$1" "$2" && export "$2=$3"
}

if [ "$program" = etcd ] || [ "$1" = serve ]; then
  # etcd's image works in this folder. Without a data directory the data is in NAME.etcd there, and the volume goes on being used.
  if [ -d /var/lib/etcd ] && [ "$PWD" = /var/lib/quorate ]; then
    cd /var/lib/etcd || exit 1
  fi
  flags=" "
  for argument; do
    name=${argument%%=*}
    name=${name#-}
    flags="$flags${name#-} "
  done
  if ! given config-file ETCD_CONFIG_FILE; then
    if [ -d /bitnami/etcd ]; then
      suits data-dir ETCD_DATA_DIR /bitnami/etcd/data
    elif [ ! -d /var/lib/etcd ]; then
      suits data-dir ETCD_DATA_DIR /var/lib/quorate/data
    fi
    # An endpoint under this name belongs to somebody's script, and members ignore it.
    printenv ETCD_ADDRESS | grep -Eq '[/,]|^[^:]*:[0-9]+[[:space:]]*$' && unset ETCD_ADDRESS
    # These two stand for URLs at which clients need a certificate. Plain ones in their place would let everybody in.
    if ! given address ETCD_ADDRESS && ! given join ETCD_JOIN; then
      suits advertise-client-urls ETCD_ADVERTISE_CLIENT_URLS http://127.0.0.1:2379
      # Whoever chooses the ports may run several members in one network, which cannot all have this one for metrics.
      suits listen-client-urls ETCD_LISTEN_CLIENT_URLS http://0.0.0.0:2379 &&
        suits listen-metrics-urls ETCD_LISTEN_METRICS_URLS http://127.0.0.1:2381
    fi
  fi
fi
exec "$(dirname "$(readlink -f "$0")")/bin/$program" "$@"
