#!/usr/bin/env bash
# Installs the programs that `npm run release` and `npm run test:platforms` need, on Debian. With the argument `release`, it
# installs only those of the first. It needs Go and micromamba, and root if a Debian package is missing.
#
# What is not a Debian package is pinned, kept under ~/.cache/quorate-ci by version, and linked into its bin/, where the
# release and the tests look first (packaging/tools.ts).
set -euo pipefail
CACHE="${XDG_CACHE_HOME:-$HOME/.cache}/quorate-ci"
mkdir -p "$CACHE/bin"

# debian PACKAGE...
debian() {
  local name missing=()
  for name; do
    [ "$(dpkg-query -W -f '${db:Status-Status}' "$name" 2>/dev/null)" = installed ] || missing+=("$name")
  done
  [ ${#missing[@]} != 0 ] || return 0
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${missing[@]}"
}

# go_program NAME PACKAGE VERSION
go_program() {
  [ -x "$CACHE/$1-$3/$1" ] || GOBIN="$CACHE/$1-$3" go install "$2@$3"
  ln -sf "$CACHE/$1-$3/$1" "$CACHE/bin/"
}

# conda_program NAME PACKAGE VERSION
conda_program() {
  [ -x "$CACHE/$2-$3/bin/$1" ] || micromamba create -q -y -p "$CACHE/$2-$3" -c conda-forge --override-channels "$2=$3"
  ln -sf "$CACHE/$2-$3/bin/$1" "$CACHE/bin/"
}

# npm_program NAME PACKAGE VERSION PATH, where PATH is the program's below node_modules
npm_program() {
  local directory="$CACHE/${1%-[0-9]}-$3"
  [ -x "$directory/node_modules/$4" ] || npm install --prefix "$directory" --ignore-scripts --no-audit --no-fund "$2@$3"
  ln -sf "$directory/node_modules/$4" "$CACHE/bin/$1"
}

# For `npm run release`.
debian git tar
conda_program helm kubernetes-helm 4.2.0
go_program nfpm github.com/goreleaser/nfpm/v2/cmd/nfpm v2.48.0

if [ "${1-}" = release ]; then exit; fi

# For `npm run test:platforms`.
debian curl wget busybox python3 iproute2
conda_program actionlint actionlint 1.7.12
conda_program shellcheck shellcheck 0.11.0
arch=$(node -p process.arch)
npm_program pnpm pnpm 12.31.0 "@pnpm/exe.linux-$arch/pnpm"
npm_program yarn-1 yarn 1.22.22 yarn/bin/yarn.js
npm_program yarn-4 @yarnpkg/cli-dist 4.19.0 @yarnpkg/cli-dist/bin/yarn.js
npm_program bun bun 1.5.0 "@oven/bun-linux-${arch/arm64/aarch64}/bin/bun"
debian debootstrap systemd-container procps lintian rpm binutils

# The arm64 archive, under emulation.
debian qemu-user-static libc6-arm64-cross libstdc++6-arm64-cross

# The witness on NFS. The guest's kernel is Debian's current one, which is unpacked and not installed.
debian qemu-system-x86 nfs-kernel-server nfs-common rpcbind e2fsprogs xz-utils
if [ ! -f "$CACHE/guest-kernel/vmlinux" ] && [ "$(dpkg --print-architecture)" = amd64 ]; then
  rm -rf "$CACHE/guest-kernel"
  mkdir "$CACHE/guest-kernel"
  (
    cd "$CACHE/guest-kernel"
    apt-get download -qq busybox-static "$(apt-cache depends linux-image-amd64 | awk '/Depends:/ { print $2 }')"
    for package in *.deb; do dpkg-deb --extract "$package" .; done
    # An emulated CPU takes seconds to decompress the kernel, so qemu gets the ELF file inside it.
    offset=$(LC_ALL=C grep -aobP -m1 '\xfd7zXZ\x00' boot/vmlinuz-* | cut -d: -f1 | sed -n 1p)
    xz -dc --single-stream <(tail -c +$((offset + 1)) boot/vmlinuz-*) >boot/vmlinux
    rm ./*.deb
    mv boot/vmlinux .
  )
fi

# For kubeadm.test.ts, in the same places as .ci/run.
[ -x "$CACHE/kubernetes-1.34/bin/kubeadm" ] || micromamba create -q -y -p "$CACHE/kubernetes-1.34" -c conda-forge --override-channels \
  kubernetes-helm kubernetes-{server,client}=1.34
if [ ! -x "$CACHE/older-etcd/etcd-3.6.17" ]; then
  sources=$(mktemp -d)
  (cd "$sources" && go mod init older-etcd && go get go.etcd.io/etcd/server/v3@v3.6.17 &&
    go build -o "$CACHE/older-etcd/etcd-3.6.17" go.etcd.io/etcd/server/v3)
  rm -rf "$sources"
fi
debian runc umoci skopeo podman buildah containernetworking-plugins iptables docker-registry qemu-user-static

# Kubernetes 1.37 lists by RangeStream. conda-forge does not have it, but its server of custom resources builds as a Go module.
if [ ! -x "$CACHE/apiextensions-apiserver-0.37.4/apiextensions-apiserver" ]; then
  sources=$(mktemp -d)
  (cd "$sources" && go mod init kubernetes-tools && go get k8s.io/apiextensions-apiserver@v0.37.4 &&
    go build -o "$CACHE/apiextensions-apiserver-0.37.4/" k8s.io/apiextensions-apiserver)
  rm -rf "$sources"
fi
ln -sf "$CACHE/apiextensions-apiserver-0.37.4/apiextensions-apiserver" "$CACHE/bin/"
