/**
 * Locates the external programs that tests use, such as etcd, openssl and a browser. All are optional: if one is
 * missing or too old, the tests that need it are skipped with a reason.
 *
 *   test("etcd reads our files", { skip: without("etcd 3.6", "openssl") }, () => execFileSync(pathOf("etcd"), …));
 *
 * Importing this module puts those of `npm run programs` on PATH. A shell and what POSIX puts beside it, such as `cat`, are taken for granted.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync } from "node:fs";
import { delimiter, join } from "node:path";
import { usePinnedTools } from "../../packaging/tools.ts";
import { packageDirectory } from "../programs/table.ts";

usePinnedTools();

interface Search {
  /** The environment variable that overrides the program's path. */
  readonly variable?: string;
  /** Where to look, in this order. Default: the program's name, on PATH. */
  readonly places?: readonly string[];
  /** The arguments that print the version. Default: --version. */
  readonly ask?: readonly string[];
}

/** Debian's modules are found by Debian's Python alone, which another one on PATH may hide. */
const PYTHONS = ["python3", "/usr/bin/python3"] as const;

export type ProgramName =
  | "age"
  | "apiextensions-apiserver"
  | "bash"
  | "bun"
  | "chromium"
  | "chromium-headless-shell"
  | "curl"
  | "dig"
  | "etcd"
  | "etcd-3.4"
  | "etcd-3.5.16"
  | "etcd-3.5.36"
  | "etcd-3.6.17"
  | "etcdctl"
  | "etcdctl-3.4"
  | "etcdutl"
  | "fish"
  | "flock"
  | "gcc"
  | "git"
  | "go"
  | "h2load"
  | "haproxy"
  | "helm"
  | "java"
  | "kube-apiserver"
  | "kube-controller-manager"
  | "kubectl"
  | "logrotate"
  | "lua-cjson"
  | "lua-resty-etcd"
  | "minio"
  | "nghttp"
  | "objdump"
  | "openssl"
  | "pgrep"
  | "pkill"
  | "promtool"
  | "pwsh"
  | "python3"
  | "python3-etcd3"
  | "python3-etcd3gw"
  | "python3-patroni"
  | "rclone"
  | "spin"
  | "strace"
  | "tar"
  | "weed"
  | "zsh";

/** Search rules for programs that are not on PATH under their name, or do not support --version. */
const SEARCHES: Readonly<Partial<Record<ProgramName, Search>>> = {
  "apiextensions-apiserver": { ask: ["--help"] },
  chromium: { variable: "CHROMIUM" },
  dig: { ask: ["-v"] },
  etcd: { variable: "ETCD" },
  etcdctl: { variable: "ETCDCTL", ask: ["version"] },
  "etcdctl-3.4": { ask: ["version"] },
  etcdutl: { variable: "ETCDUTL", ask: ["version"] },
  go: { ask: ["version"] },
  haproxy: { ask: ["-v"] },
  helm: { ask: ["version"] },
  "kube-apiserver": { variable: "KUBE_APISERVER" },
  kubectl: { ask: ["version", "--client"] },
  "lua-cjson": { places: ["lua5.1", "luajit", "lua"], ask: ["-l", "cjson", "-e", ""] },
  // An nginx whose Lua module finds that library, such as APISIX's OpenResty. No registry of `npm run programs` has it.
  "lua-resty-etcd": { variable: "RESTY_ETCD_NGINX", places: [], ask: ["-v"] },
  openssl: { ask: ["version"] },
  "python3-etcd3": { places: PYTHONS, ask: ["-c", "import etcd3"] },
  "python3-etcd3gw": { places: PYTHONS, ask: ["-c", "import etcd3gw"] },
  "python3-patroni": { places: PYTHONS, ask: ["-c", "import patroni.dcs.etcd3"] },
  spin: { ask: ["-V"] },
  weed: { ask: ["version"] },
};

interface Found {
  readonly path: string;
  /** The major and minor version, or null if the program prints none. */
  readonly version: readonly [number, number] | null;
}

const found = new Map<ProgramName, Found | null>();

/**
 * For the option `skip` of a test: false if all these programs are here, else the reason to skip it. "etcd 3.6" wants that version or a
 * newer one.
 */
export function without(...wanted: readonly (ProgramName | `${ProgramName} ${number}.${number}`)[]): string | false {
  for (const each of wanted) {
    const [name, version] = each.split(" ") as [ProgramName, string | undefined];
    const program = find(name);
    if (program === null) return `${name} is not installed`;
    if (version !== undefined && !isSince(program, version)) {
      return `${name} ${program.version?.join(".") ?? "without a version"} is older than ${version}`;
    }
  }
  return false;
}

/** For the option `skip`: false if `npm run programs` has installed this package of PyPI or Maven, else that it has not. */
export function withoutPackage(specifier: string): string | false {
  return !existsSync(join(packageDirectory(specifier), "../installed")) && `${specifier} is not installed`;
}

/** Returns the program's path, or just its name if it is on PATH. */
export function pathOf(name: ProgramName): string {
  return find(name)?.path ?? name;
}

/** For the option `skip`: false if `attempt` succeeds, else why this cannot be done here. `what` is a clause, "nothing can be mounted". */
export function unless(attempt: () => void, what: string): string | false {
  try {
    attempt();
    return false;
  } catch (error) {
    return `${what}: ${(error as Error).message.trim().replaceAll(/\s*\n\s*/g, ", ")}`;
  }
}

function find(name: ProgramName): Found | null {
  let program = found.get(name);
  if (program === undefined) {
    program = search(name, SEARCHES[name] ?? {});
    found.set(name, program);
  }
  return program;
}

function search(name: string, { variable, places = [name], ask = ["--version"] }: Search): Found | null {
  const named = variable === undefined ? undefined : process.env[variable];
  for (const path of named === undefined ? places : [named]) {
    const { status, stdout } = spawnSync(path, ask, { encoding: "utf8", stdio: ["ignore", "pipe", "ignore"] });
    // The openssl of macOS is LibreSSL, which lacks options that the tests use.
    if (status !== 0 || stdout.startsWith("LibreSSL")) continue;
    const [version, major, minor] = /(\d+)\.(\d+)/.exec(stdout) ?? [];
    // Debian's etcd is linked as etcd-3.4, and is of another version in another release of Debian.
    if (name.endsWith("-3.4") && version !== "3.4") continue;
    return { path, version: major === undefined ? null : [Number(major), Number(minor)] };
  }
  return null;
}

function isSince({ version }: Found, wanted: string): boolean {
  const [major = 0, minor = 0] = wanted.split(".").map(Number);
  return version !== null && (version[0] > major || (version[0] === major && version[1] >= minor));
}

/** The program that restores snapshots of etcd and describes them: etcdutl, or etcdctl where it is so old that it can. */
export const SNAPSHOT_TOOL: ProgramName =
  without("etcdutl") !== false && without("etcdctl") === false && without("etcdctl 3.6") !== false
    ? "etcdctl"
    : "etcdutl";

/** The programs of the Node versions that Quorate refuses, one for each major version: `node` and `node-24` on PATH. */
export function olderNodes(): string[] {
  const places = (process.env.PATH ?? "")
    .split(delimiter)
    .flatMap((directory) => ["node", "node-24"].map((name) => join(directory, name)));
  const programs = new Map<number, string>();
  for (const program of places.filter(existsSync)) {
    const major = Number.parseInt(execFileSync(program, ["--version"], { encoding: "utf8" }).slice(1), 10);
    if (major >= 20 && major < 26 && !programs.has(major)) programs.set(major, program);
  }
  return [...programs.values()];
}

/** For the option `skip`: false if there are such versions, else that there are none. */
export function withoutOlderNodes(): string | false {
  return olderNodes().length === 0 && "no older version of Node is installed";
}
