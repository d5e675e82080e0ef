#!/bin/sh
# `quorate`, `etcd` and `etcdctl` in the image. Without a configuration file a member gets container defaults,
# unless a flag or an environment variable overrides them. The image sets no environment variables, because a member
# rejects a flag whose variable is also set.
program=${0##*/}

# given FLAG VARIABLE
given() {
  case $flags in *" $1 "*) return 0 ;; esac
  eval "[ -n \"\$$2\" ]"
}

# suits FLAG VARIABLE VALUE: fails if the user has set another value.
suits() {
  ! given "$1" "$2" && export "$2=$3"
}

refuse() {
  echo "quorate: cannot start: $*" >&2
  exit 1
}

# Stops at the settings of Bitnami's image that may ask for protection and that a member does not read.
check_bitnami_settings() {
  if ! given config-file ETCD_CONFIG_FILE; then
    # The file is not simply used, because one without data-dir would start an empty store beside the volume's.
    file=$ETCD_CONF_FILE
    for path in /opt/bitnami/etcd/conf/etcd.yaml /opt/bitnami/[Ee]tcd/conf/etcd.conf.yml; do
      [ -e "$path" ] && file=${file:-$path}
    done
    [ -z "$file" ] || refuse "$file would be ignored. Set ETCD_CONFIG_FILE=$file to use it. It then replaces all flags and" \
      "variables, so it must also set data-dir (Bitnami's is /bitnami/etcd/data), the URLs and any initial-cluster."
  fi
  name=$(env | sed -En 's/^(ETCD_CFG_[A-Z0-9_]+|ETCD_[A-Z_]+_(URLS|TLS|AUTH|FILE)_FILE|ALLOW_NONE_AUTHENTICATION_FILE)=.+/\1/p' | head -n 1)
  if [ -n "$name" ]; then
    case $name in ETCD_CFG_*) plain=ETCD_${name#ETCD_CFG_} ;; *) plain=${name%_FILE} ;; esac
    refuse "$name would be ignored. Put its value into $plain instead."
  fi
  # An empty password usually comes from a variable that Compose could not substitute.
  if [ -n "${ALLOW_NONE_AUTHENTICATION+set}${ETCD_ROOT_PASSWORD+set}${ETCD_ROOT_PASSWORD_FILE+set}" ]; then
    case $ALLOW_NONE_AUTHENTICATION in 1 | [Yy][Ee][Ss] | [Tt][Rr][Uu][Ee]) return ;; esac
    [ -n "$ETCD_ROOT_PASSWORD$ETCD_ROOT_PASSWORD_FILE" ] ||
      refuse "ETCD_ROOT_PASSWORD is empty. Set it, or set ALLOW_NONE_AUTHENTICATION=yes to start without a password."
  fi
}

# value_of FLAG DEFAULT ARGUMENT...: prints the flag's last value among the arguments.
value_of() {
  flag=$1 value=$2 previous=
  shift 2
  for argument; do
    case $previous in "-$flag" | "--$flag") value=$argument ;; esac
    case $argument in "-$flag="* | "--$flag="*) value=${argument#*=} ;; esac
    previous=$argument
  done
  printf %s "$value"
}

# is_mistyped_address ARGUMENT...: a prefix length or the peer port shows that ETCD_ADDRESS is meant for the member, which
# rejects it at its first start, unless it has etcd's flags for its addresses.
is_mistyped_address() {
  directory=$(value_of data-dir "$ETCD_DATA_DIR" "$@")
  addresses='(listen|advertise|initial.advertise).(client|peer).urls|initial.cluster|discovery.(srv|endpoints)'
  [ ! -d "${directory:-$(value_of name "${ETCD_NAME:-default}" "$@").etcd}/member" ] &&
    ! { echo "$flags" && env; } | grep -Eiq "^ (.* )?($addresses) |^ETCD_($addresses)=." &&
    printf '%s\n' "$ETCD_ADDRESS" | grep -Eiq \
      -e '^[^0-9a-z:]*(https?://)?([0-9a-z_.-]+|\[[0-9a-f:.]+\]):2380/?[^0-9a-z/,]*$' \
      -e '^[^0-9a-z:]*([0-9.]+|[0-9a-f]*:[0-9a-f]*:[0-9a-f:.]*)/[0-9.]+[^0-9a-z/]*$'
}

# Keeps V8's compiled code in the volume, for faster starts. The image cannot include it: it differs by CPU and from run to run.
# Only a member creates the directory, because it must belong to the member's user.
use_compile_cache() {
  quorate_cache=/var/lib/quorate/compile-cache
  [ -z "$NODE_COMPILE_CACHE" ] || return
  [ -e "$quorate_cache" ] || [ "$program" = etcdctl ] || mkdir -m 700 "$quorate_cache" 2>/dev/null
  # Any user may write to the volume, and the member runs the code in this directory.
  [ -O "$quorate_cache" ] && [ ! -L "$quorate_cache" ] && export NODE_COMPILE_CACHE="$quorate_cache"
}

if [ "$program" = etcdctl ]; then
  use_compile_cache
elif [ "$program" = etcd ] || [ "$1" = serve ]; then
  # This is the working directory of etcd's image. The default data directory is NAME.etcd there, so an existing volume stays in use.
  if [ -d /var/lib/etcd ] && [ "$PWD" = /var/lib/quorate ]; then
    cd /var/lib/etcd || exit 1
  fi
  flags=" "
  for argument; do
    case $argument in -*) ;; *) continue ;; esac
    name=${argument%%=*}
    name=${name#-}
    flags="$flags${name#-} "
  done
  case $flags in
    *" version "* | *" help "* | *" h "*) ;;
    *)
      check_bitnami_settings
      use_compile_cache
      ;;
  esac
  if ! given config-file ETCD_CONFIG_FILE; then
    if [ -d /bitnami/etcd ]; then
      suits data-dir ETCD_DATA_DIR /bitnami/etcd/data
    elif [ ! -d /var/lib/etcd ]; then
      suits data-dir ETCD_DATA_DIR /var/lib/quorate/data
    fi
    # An endpoint in this environment variable is meant for a user's script, and members ignore it.
    printf '%s\n' "$ETCD_ADDRESS" | grep -Eq '[/,]|^[^:]*:[0-9]+[[:space:]]*$' && ! is_mistyped_address "$@" && unset ETCD_ADDRESS
    # These two imply URLs that require a client certificate. Plaintext URLs in their place would admit any client.
    if ! given address ETCD_ADDRESS && ! given join ETCD_JOIN; then
      suits advertise-client-urls ETCD_ADVERTISE_CLIENT_URLS http://127.0.0.1:2379
      # A user who chooses the ports may run several members in one network, which cannot share this metrics port.
      suits listen-client-urls ETCD_LISTEN_CLIENT_URLS http://0.0.0.0:2379 &&
        suits listen-metrics-urls ETCD_LISTEN_METRICS_URLS http://127.0.0.1:2381
    fi
  fi
fi
# A second shell would not see the environment variables that this one has dropped, and so could not pass them on.
quorate_script=$(readlink -f "$0")
# shellcheck source=/dev/null
. "${quorate_script%/*}/bin/$program"
