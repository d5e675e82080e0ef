/**
 * Debian machines with a real systemd as process 1, and without Node: containers of systemd-nspawn, each with its own disk
 * and network namespace. They reach each other and the test, and nothing else.
 */
import { type ChildProcess, execFileSync, spawn, spawnSync } from "node:child_process";
import { createHash } from "node:crypto";
import { once } from "node:events";
import {
  existsSync,
  globSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmdirSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { until } from "../harness/processes.ts";
import { CACHE, withoutRoot, withoutTools } from "./harness.ts";

const SUITE = process.env.QUORATE_DEBIAN_SUITE ?? "bookworm";
/**
 * Makes a minimal Debian into a server. etcd's packages are only downloaded. needrestart restarts services, as on Ubuntu.
 * Quorate depends on libatomic1, which a machine cannot download later.
 */
const SET_UP = `
  printf '#!/bin/sh\\nexit 101\\n' >/usr/sbin/policy-rc.d && chmod +x /usr/sbin/policy-rc.d
  apt-get update
  apt-get install -y --no-install-recommends \\
    systemd systemd-sysv dbus libnss-systemd sudo curl logrotate iproute2 procps needrestart rpm libatomic1
  apt-get clean
  apt-get install -y --no-install-recommends --download-only etcd-server etcd-client
  rm /usr/sbin/policy-rc.d
  echo '$nrconf{restart} = "a";' >/etc/needrestart/conf.d/automatic.conf
  systemctl mask apt-daily.timer apt-daily-upgrade.timer logrotate.timer
  useradd --create-home ann
  echo 'ann ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/ann
  echo 'Defaults !fqdn' >>/etc/sudoers.d/ann
  : >/etc/resolv.conf
`;
const COMMAND_TIMEOUT_MS = 240_000;
/** The cgroup hierarchies that systemd manages: those of the hybrid layout, or else the only one. */
const HIERARCHIES = existsSync("/sys/fs/cgroup/systemd")
  ? ["/sys/fs/cgroup/systemd", "/sys/fs/cgroup/unified"].filter((path) => existsSync(path))
  : ["/sys/fs/cgroup"];

/** For the option `skip`: false if machines can run here, else the reason. */
export function withoutMachines(): string | false {
  return withoutRoot() || withoutTools("debootstrap", "systemd-nspawn", "nsenter", "unshare", "ip");
}

/** Returns the root file system that all machines start with. The first call downloads it, which takes minutes. */
export function debianRoot(): string {
  const root = join(CACHE, `debian-${SUITE}-${createHash("sha256").update(SET_UP).digest("hex").slice(0, 12)}`);
  if (existsSync(root)) return root;
  mkdirSync(CACHE, { recursive: true });
  const unfinished = `${root}.${process.pid}`;
  const options = { env: { ...process.env, DEBIAN_FRONTEND: "noninteractive" }, stdio: "pipe" } as const;
  // In a mount namespace, so that an interrupted debootstrap leaves nothing mounted.
  execFileSync("unshare", ["--mount", "debootstrap", "--variant=minbase", SUITE, unfinished], options);
  execFileSync("chroot", [unfinished, "sh", "-ec", SET_UP], options);
  writeFileSync(join(unfinished, "etc/hosts"), "127.0.0.1 localhost\n");
  renameSync(unfinished, root);
  return root;
}

export interface Outcome {
  readonly code: number | null;
  /** Standard output and standard error. */
  readonly output: string;
}

export class Machine {
  readonly address: string;
  readonly #namespace: string;
  readonly #directory = mkdtempSync(join(tmpdir(), "quorate-machine-"));
  readonly #cgroups = HIERARCHIES.map((hierarchy) => join(hierarchy, basename(this.#directory)));
  readonly #variables: Readonly<Record<string, string>>;
  #nspawn: ChildProcess | null = null;
  /** The host's process ID of the machine's systemd, or 0. */
  #init = 0;

  /** `host` comes from a NamespacedNetwork. `variables` are set in the shell of each command. */
  constructor(host: { readonly namespace: string; readonly address: string }, variables: Record<string, string>) {
    this.address = host.address;
    this.#namespace = host.namespace;
    this.#variables = variables;
    for (const name of ["upper", "work", "root"]) mkdirSync(join(this.#directory, name));
    // /var is no overlay, because systemd 257 treats directories differently where it can use ID-mapped mounts.
    execFileSync("cp", ["--archive", join(debianRoot(), "var"), this.#directory]);
  }

  /** Boots from the machine's disk, and waits until systemd takes commands. */
  async boot(): Promise<void> {
    const directory = this.#directory;
    for (const cgroup of this.#cgroups) mkdirSync(cgroup);
    // The mount ends with the mount namespace.
    const script = `
      for cgroup in ${this.#cgroups.join(" ")}; do echo $$ >$cgroup/cgroup.procs; done
      mount -t overlay overlay -o lowerdir=${debianRoot()},upperdir=${directory}/upper,workdir=${directory}/work ${directory}/root
      mount --bind ${directory}/var ${directory}/root/var
      exec systemd-nspawn --quiet --boot --register=no --keep-unit --console=pipe --link-journal=no --resolv-conf=off \\
        --directory=${directory}/root --machine=${this.#namespace} --hostname=localhost \\
        --network-namespace-path=/run/netns/${this.#namespace} >${directory}/console 2>&1`;
    const nspawn = spawn("unshare", ["--mount", "sh", "-ec", script], { stdio: "ignore" });
    this.#nspawn = nspawn;
    this.#init = await until("systemd is process 1", () => {
      if (nspawn.exitCode !== null) throw new Error(`no boot: ${readFileSync(join(directory, "console"), "utf8")}`);
      const children = spawnSync("pgrep", ["--parent", `${nspawn.pid}`, "--exact", "systemd"], { encoding: "utf8" });
      return Number(children.stdout) || null;
    });
    await until("the machine has booted", () => this.attempt("systemctl is-active -q dbus basic.target").code === 0);
  }

  /** Runs a shell script as the user ann, who may use sudo, in her home directory and without standard input. */
  attempt(script: string): Outcome {
    const variables = { ...this.#variables, HOME: "/home/ann", PATH: "/usr/local/bin:/usr/bin:/bin", LANG: "C.UTF-8" };
    const words = [
      ...["--target", `${this.#init}`, "--all", "setpriv", "--reuid=ann", "--regid=ann", "--init-groups", "env", "-i"],
      ...Object.entries(variables).map(([name, value]) => `${name}=${value}`),
      ...["bash", "-e", "-o", "pipefail", "-c", `exec 2>&1; cd; ${script}`],
    ];
    const { status, stdout, stderr } = spawnSync("nsenter", words, {
      encoding: "utf8",
      stdio: ["ignore", "pipe", "pipe"],
      timeout: COMMAND_TIMEOUT_MS,
      killSignal: "SIGKILL",
    });
    return { code: status, output: `${stdout}${stderr}`.trim() };
  }

  /** Like {@link attempt}, but returns the output, and throws with the member's log if the script fails. */
  run(script: string): string {
    const { code, output } = this.attempt(script);
    if (code === 0) return output;
    const log = this.attempt("sudo journalctl --unit quorate --output cat --lines 20").output;
    throw new Error(`on ${this.address}, \`${script}\` exited with ${code}:\n${output}\n\nThe journal:\n${log}`);
  }

  /** Kills all processes at once. The disk keeps what they have written, even without fsync. */
  async crash(): Promise<void> {
    const nspawn = this.#nspawn;
    if (nspawn === null) return;
    if (nspawn.exitCode === null) {
      process.kill(this.#init || nspawn.pid!, "SIGKILL");
      await once(nspawn, "exit", { signal: AbortSignal.timeout(60_000) });
    }
    [this.#nspawn, this.#init] = [null, 0];
    const cgroups = globSync(this.#cgroups.map((cgroup) => `${cgroup}/**/cgroup.procs`)).map((path) =>
      join(path, ".."),
    );
    for (const cgroup of cgroups.sort().reverse()) rmdirSync(cgroup);
  }

  /** Crashes, and boots again. */
  async reboot(): Promise<void> {
    await this.crash();
    await this.boot();
  }

  async dispose(): Promise<void> {
    await this.crash();
    rmSync(this.#directory, { recursive: true, force: true });
  }
}
