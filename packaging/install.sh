#!/bin/sh
# Installs Quorate @VERSION@ from its standalone archive, which includes Node. Run it with --help for the options.
#
# Each build gets a directory of its own, and one rename of a link makes it current. A running member therefore keeps its
# files, and an installation that is interrupted changes nothing.
#
# The braces make the shell read all of this before it runs any, in case a download into a pipe is cut off.
{
  set -eu
  umask 022
  version='@VERSION@'
  from='@FROM@'

  usage() {
    cat <<EOF
Usage: sh install.sh [--from URL] [--prefix DIRECTORY]

Installs Quorate $version. It starts nothing, and adds no command but quorate.

  --from URL          the directory with the release's files (${from:+default: }${from:-required})
  --prefix DIRECTORY  installs to DIRECTORY/lib/quorate, with the command in DIRECTORY/bin (default: ~/.local;
                      root installs to /opt/quorate, with the command in /usr/local/bin)
EOF
  }

  fail() {
    printf 'install.sh: %s\n' "$*" >&2
    exit 1
  }

  has() { command -v "$1" >/dev/null 2>&1; }

  read_options() {
    prefix=
    while [ $# -gt 0 ]; do
      case $1 in
        --from=?*) from=${1#*=} ;;
        --prefix=?*) prefix=${1#*=} ;;
        --from | --prefix)
          [ -n "${2-}" ] || fail "$1 needs a value"
          if [ "$1" = --from ]; then from=$2; else prefix=$2; fi
          shift
          ;;
        -h | --help) usage && exit ;;
        *) fail "cannot use the argument $1; the options are --from URL and --prefix DIRECTORY" ;;
      esac
      shift
    done
    case $from in
      http://* | https://*) from=${from%/} ;;
      *) fail "give the http or https address of the directory with the release's files: --from URL" ;;
    esac
  }

  choose_archive() {
    instead="Install Node and the release's npm package instead."
    case $(uname -s) in
      Linux) ;;
      Darwin) fail "there is no archive for macOS. $instead" ;;
      *) fail "a member needs Linux, and this is $(uname -s). On Windows, use WSL 2." ;;
    esac
    case $(uname -m) in
      x86_64) name=quorate-$version-linux-x64 ;;
      aarch64) name=quorate-$version-linux-arm64 ;;
      *) fail "there are archives for x86_64 and aarch64, and this machine is $(uname -m). $instead" ;;
    esac
    # If neither program tells, the trial run in `unpack` decides.
    libc=$(getconf GNU_LIBC_VERSION 2>/dev/null || ldd --version 2>&1 || true)
    case $libc in
      *musl*) fail "the archive needs glibc, and this machine has musl, as Alpine does. $instead" ;;
      "glibc 2."[0-9] | "glibc 2.1"[0-9] | "glibc 2.2"[0-7])
        fail "the archive needs glibc 2.28 or newer, and this machine has $libc. $instead"
        ;;
    esac
    has curl || has wget || fail "curl or wget is needed, and neither is installed"
    for program in tar gzip sha256sum; do has $program || fail "$program is needed, and is not installed"; done
  }

  choose_directories() {
    if [ -z "$prefix" ] && [ "$(id -u)" = 0 ]; then
      parent=/opt bin=/usr/local/bin
    else
      [ -n "$prefix${HOME-}" ] || fail "HOME is not set; give --prefix DIRECTORY"
      prefix=${prefix:-$HOME/.local}
      case $prefix in
        /*) ;;
        # A shell does not expand the tilde in --prefix=~/tools.
        \~ | \~/*) prefix=${HOME:?}${prefix#?} ;;
        *) prefix=$PWD/$prefix ;;
      esac
      parent=${prefix%/}/lib bin=${prefix%/}/bin
    fi
    current=$parent/quorate
    require_own_link "$current" 'quorate-*'
    require_own_link "$bin/quorate" '*/quorate/bin/quorate'
    for directory in "$parent" "$bin"; do
      { mkdir -p "$directory" && [ -w "$directory" ]; } || fail "cannot write to $directory; choose another --prefix"
    done
  }

  # Fails unless the path $1 is free, or a link whose target matches the pattern $2.
  require_own_link() {
    [ -e "$1" ] || [ -L "$1" ] || return 0
    # shellcheck disable=SC2254
    case $(readlink "$1") in
      $2) ;;
      *) fail "$1 was not installed by this script. Uninstall or rename it, or choose another --prefix." ;;
    esac
  }

  download() {
    if has curl; then
      curl -fsSL --connect-timeout 60 -o "$scratch/$1" "$from/$1"
    else
      # Debian's BusyBox crashes at wget's option for a timeout.
      wget -q -O "$scratch/$1" "$from/$1"
    fi || fail "cannot download $from/$1"
  }

  # Sets `checksum` to the one that the release gives for the archive.
  read_checksum() {
    download SHA256SUMS
    while read -r checksum file; do
      if [ "$file" = "$name.tar.gz" ] && [ ${#checksum} = 64 ]; then return; fi
    done <"$scratch/SHA256SUMS"
    fail "$from/SHA256SUMS does not list $name.tar.gz; is that the directory of Quorate $version?"
  }

  # Fails unless the build in the directory $1 runs. Its command names a library that is missing, and the package to install.
  try_out() {
    "$1/bin/quorate" version >/dev/null || fail "the program does not run here; nothing was installed"
  }

  unpack() {
    echo "Downloading $from/$name.tar.gz"
    download "$name.tar.gz"
    [ "$(sha256sum <"$scratch/$name.tar.gz")" = "$checksum  -" ] ||
      fail "$name.tar.gz does not match its checksum in SHA256SUMS; nothing was installed"
    tar -xzf "$scratch/$name.tar.gz" -C "$scratch" || fail "cannot unpack into $parent; nothing was installed"
    try_out "$scratch/$name"
    # A later run takes the directory for complete, even after a power failure.
    sync -f "$scratch" 2>/dev/null || sync
    # The rename fails if a concurrent run was first.
    mv -T "$scratch/$name" "$parent/$build" 2>/dev/null || [ -d "$parent/$build" ] || fail "cannot create $parent/$build"
  }

  # Makes $2 a link to $1, in one step.
  link() {
    ln -s "$1" "$2.$$"
    mv -fT "$2.$$" "$2"
  }

  report() {
    echo "Installed Quorate $version in $current, and the command $bin/quorate."
    if [ -n "$previous" ] && [ "$previous" != "$build" ]; then
      echo "A running member keeps using its earlier files until you restart it. After that, you can delete $parent/$previous."
    fi
    found=$(command -v quorate || true)
    if [ -z "$found" ]; then
      echo "Add the command to your PATH: export PATH=\"$bin:\$PATH\""
    elif [ "$(readlink -f "$found")" != "$(readlink -f "$bin/quorate")" ]; then
      echo "Your PATH leads to $found instead. To change that: export PATH=\"$bin:\$PATH\""
    fi
  }

  read_options "$@"
  choose_archive
  choose_directories
  # The download goes into a temporary directory beside the destination, because a rename cannot cross file systems and
  # /tmp may forbid running programs. mktemp replaces the X characters.
  scratch=$(mktemp -d "$parent/.quorate-XXXXXX")
  trap 'rm -rf "$scratch"' EXIT
  trap 'exit 1' HUP INT TERM PIPE
  read_checksum
  build=quorate-$version-$(printf %.8s "$checksum")
  if [ -d "$parent/$build" ]; then try_out "$parent/$build"; else unpack; fi
  previous=$(readlink "$current" || true)
  link "$build" "$current"
  link "$current/bin/quorate" "$bin/quorate"
  report
}
