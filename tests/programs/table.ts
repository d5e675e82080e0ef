/** The outside programs that the tests and the release need, and where each comes from. `npm run programs` installs them. */
import { join } from "node:path";
import { CACHE } from "../../packaging/tools.ts";

/** "tests" is `npm run test:all`, "release" is `npm run release`, and each other is `npm run test:PURPOSE`. */
export type Purpose = "tests" | "platforms" | "kubernetes" | "release";

/** From the name under which a program is found on PATH to its name or path in the package. */
export type Links = Readonly<Record<string, string>>;

export type Source =
  /** Debian's packages, installed on the system. */
  | { readonly kind: "debian"; readonly packages: readonly string[] }
  /** A Debian package that is only unpacked, because installing it would start a service. */
  | { readonly kind: "unpacked"; readonly package: string; readonly links: Links }
  /** Debian's packages, unpacked into one directory, which a test lays over the host's programs. */
  | { readonly kind: "overlay"; readonly packages: readonly string[] }
  /** Debian's current kernel and busybox, unpacked for virtual machines. */
  | { readonly kind: "guest-kernel" }
  /** A package of conda-forge, with a version constraint. */
  | { readonly kind: "conda"; readonly package: string; readonly links: Links }
  /** A Go package, with its version. One that another Go must build names a toolchain, which Go downloads. */
  | { readonly kind: "go"; readonly package: string; readonly name: string; readonly toolchain?: string }
  /** The source of a Go module, with its version. */
  | { readonly kind: "go-source"; readonly package: string }
  /** Kubernetes' end-to-end tests and their runner Ginkgo, built from its Go module at this version. */
  | { readonly kind: "kubernetes-e2e"; readonly package: string }
  /** A Go module of this repository. */
  | { readonly kind: "own-go"; readonly name: string; readonly sources: string }
  /** A package of PyPI with its version, without its dependencies. */
  | { readonly kind: "pypi"; readonly package: string }
  /** An artifact of Maven Central as GROUP:NAME:VERSION, with its dependencies. */
  | { readonly kind: "maven"; readonly package: string }
  /** An npm package, with its version. */
  | { readonly kind: "npm"; readonly package: string; readonly links: Links };

const debian = (packages: string): Source => ({ kind: "debian", packages: packages.split(" ") });
const conda = (constraint: string, ...names: string[]): Source => ({
  kind: "conda",
  package: constraint,
  links: Object.fromEntries(names.map((name) => [name, `bin/${name}`])),
});
const go = (name: string, path: string): Source => ({ kind: "go", package: path, name });
/** etcd is built with the Go of its releases. With Go 1.27, it would send clients other JSON errors, and refuse more certificates. */
const etcd = (name: string, path: string): Source => ({ kind: "go", package: path, name, toolchain: "go1.26.12" });
const ownGo = (name: string, path: string): Source => ({
  kind: "own-go",
  name,
  sources: join(import.meta.dirname, "..", path),
});
const npm = (name: string, specifier: string, path: string): Source => ({
  kind: "npm",
  package: specifier,
  links: { [name]: path },
});

/** The release of Kubernetes' Go modules from which packages/kubernetes derives its table, and whose fixtures test it. */
export const KUBERNETES_MODULE_VERSION = "v0.38.0";
const goSource = (module: string): Source => ({ kind: "go-source", package: `${module}@${KUBERNETES_MODULE_VERSION}` });

/** Returns the directory of the cache for what is installed under this title. */
export function cacheDirectory(title: string): string {
  return join(CACHE, "programs", title.replaceAll(/[^\w.]+/g, "-").replace(/^-/, ""));
}

/** Returns where `npm run programs` puts the modules of a package of PyPI, or the JARs of one of Maven Central. */
export function packageDirectory(specifier: string): string {
  return join(cacheDirectory(specifier), "lib");
}

/** Each of these treats a member's errors in its own way. */
export const PATRONI_VERSIONS: readonly string[] = ["4.0.5", "4.0.7", "4.1.6", "5.0.0"];
export const JETCD = "io.etcd:jetcd-core:0.8.7";

/** Returns where `npm run programs` puts the source of one of Kubernetes' Go modules. */
export function goModuleDirectory(module: string): string {
  return join(cacheDirectory(`the source of ${module}@${KUBERNETES_MODULE_VERSION}`), "source");
}

/** The container runtime of a Kubernetes node, and what its images and its network are made of. */
export const NODE_PACKAGES: readonly string[] = [
  "containerd",
  "runc",
  "libseccomp2",
  "containernetworking-plugins",
  "busybox-static",
  "catatonit",
  "iptables",
  "libxtables12",
  "libnftnl11",
  "libmnl0",
];
/** The nodes' images are named after this release, so the patch version is pinned too. */
export const KUBERNETES_VERSION = "1.34.3";
export const KUBERNETES_SERVER: string = `kubernetes-server=${KUBERNETES_VERSION}`;
export const COREDNS = "coredns";

const TESTS: readonly Purpose[] = ["tests"];
const PLATFORMS: readonly Purpose[] = ["platforms"];
const BOTH: readonly Purpose[] = ["tests", "platforms"];
const KUBERNETES: readonly Purpose[] = ["kubernetes"];
const TESTS_AND_KUBERNETES: readonly Purpose[] = ["tests", "kubernetes"];
const ALL_TESTS: readonly Purpose[] = ["tests", "platforms", "kubernetes"];
const ALL: readonly Purpose[] = [...ALL_TESTS, "release"];
const { arch } = process;

export const PROGRAMS: readonly (readonly [readonly Purpose[], Source])[] = [
  [ALL, debian("git tar")],
  [ALL_TESTS, debian("binutils curl openssl iproute2 procps python3")],
  // The power cuts' file systems, and the virtual machines' disks.
  [ALL_TESTS, debian("e2fsprogs mount util-linux")],
  [TESTS, debian("age bind9-dnsutils haproxy logrotate nghttp2-client strace systemd")],
  [TESTS, debian("chromium chromium-headless-shell")],
  // Other people's clients of the JSON API.
  [TESTS, debian("lua5.1 lua-cjson python3-etcd3gw patroni")],
  // The clients of tests/gray-clients.test.ts. Debian's Patroni brings the dependencies of the others.
  [TESTS, debian("python3-etcd3")],
  ...PATRONI_VERSIONS.map((version) => [TESTS, { kind: "pypi", package: `patroni==${version}` }] as const),
  [TESTS, { kind: "maven", package: JETCD }],
  // The model checker of the witness protocol.
  [TESTS, debian("spin gcc libc6-dev")],
  [TESTS, { kind: "unpacked", package: "prometheus", links: { promtool: "usr/bin/promtool" } }],

  // Comparisons are with the version of etcd whose API we implement.
  [TESTS, etcd("etcd", "go.etcd.io/etcd/server/v3@v3.7.5")],
  [TESTS, etcd("etcdctl", "go.etcd.io/etcd/etcdctl/v3@v3.7.5")],
  [TESTS, etcd("etcdutl", "go.etcd.io/etcd/etcdutl/v3@v3.7.5")],
  // Migrations are tried from every supported version. 3.5.16 stores no promotion in its members table, and 3.5.36 does.
  [TESTS_AND_KUBERNETES, etcd("etcd-3.6.17", "go.etcd.io/etcd/server/v3@v3.6.17")],
  [TESTS, etcd("etcd-3.5.36", "go.etcd.io/etcd/server/v3@v3.5.36")],
  [TESTS, etcd("etcd-3.5.16", "go.etcd.io/etcd/server/v3@v3.5.16")],
  // Debian 12 has etcd 3.4. The tests skip what needs that version if these are of another.
  [TESTS, { kind: "unpacked", package: "etcd-server", links: { "etcd-3.4": "usr/bin/etcd" } }],
  [TESTS, { kind: "unpacked", package: "etcd-client", links: { "etcdctl-3.4": "usr/bin/etcdctl" } }],
  [TESTS, ownGo("go-client", "go")],
  [TESTS, ownGo("porcupine", "porcupine/checker")],

  [ALL, conda("kubernetes-helm=4.2.0", "helm")],
  [TESTS_AND_KUBERNETES, conda(KUBERNETES_SERVER, "kube-apiserver", "kube-controller-manager")],
  [TESTS_AND_KUBERNETES, conda("kubernetes-client=1.34", "kubectl")],
  // The types of Kubernetes' built-in kinds, and a fixture of each.
  [TESTS, goSource("k8s.io/api")],
  [TESTS, goSource("k8s.io/apimachinery")],
  [TESTS, goSource("k8s.io/apiextensions-api")],
  [TESTS, goSource("k8s.io/apiextensions-apiserver")],
  [TESTS, goSource("k8s.io/kube-aggregator")],
  // The S3 servers. Debian's rclone is too old to have one. MinIO has Object Lock and STS, and SeaweedFS queues conditional writes.
  [TESTS, conda("rclone>=1.65", "rclone")],
  [TESTS_AND_KUBERNETES, conda("minio-server", "minio")],
  [TESTS, conda("seaweedfs", "weed")],

  // A Node that is too old: Quorate must refuse it.
  [TESTS, npm("node-24", `node-linux-${arch}@24.21.0`, "bin/node")],
  // The client also runs on Bun.
  [BOTH, npm("bun", `@oven/bun-linux-${arch.replace("arm64", "aarch64")}@1.5.0`, "bin/bun")],

  [["platforms", "release"], go("nfpm", "github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.48.0")],
  [PLATFORMS, conda("actionlint=1.7.12", "actionlint")],
  [PLATFORMS, conda("shellcheck=0.11.0", "shellcheck")],
  [PLATFORMS, npm("pnpm", `@pnpm/exe.linux-${arch}@12.31.0`, "pnpm")],
  [PLATFORMS, npm("yarn-1", "yarn@1.22.22", "bin/yarn.js")],
  [PLATFORMS, npm("yarn-4", "@yarnpkg/cli-dist@4.19.0", "bin/yarn.js")],
  [PLATFORMS, debian("wget busybox debootstrap systemd-container lintian rpm")],
  // The arm64 archive, under emulation.
  [PLATFORMS, debian("qemu-user-static libc6-arm64-cross libatomic1-arm64-cross libstdc++6-arm64-cross")],
  // The witness on NFS.
  [PLATFORMS, debian("qemu-system-x86 nfs-kernel-server nfs-common rpcbind xz-utils")],
  [PLATFORMS, { kind: "guest-kernel" }],
  // The image.
  [
    PLATFORMS,
    debian("runc umoci skopeo podman podman-compose buildah containernetworking-plugins iptables docker-registry"),
  ],
  // Podman resolves the names of Compose services only with these.
  [PLATFORMS, debian("netavark aardvark-dns")],
  // Kubernetes 1.37 lists by RangeStream. conda-forge does not have it, but its server of custom resources builds as a Go module.
  [PLATFORMS, go("apiextensions-apiserver", "k8s.io/apiextensions-apiserver@v0.38.0")],

  // Only the nodes run these, so none is put on PATH.
  [KUBERNETES, { kind: "overlay", packages: NODE_PACKAGES }],
  [KUBERNETES, conda(COREDNS)],
  // The conformance tests.
  [KUBERNETES, { kind: "kubernetes-e2e", package: `k8s.io/kubernetes@v${KUBERNETES_VERSION}` }],
];
