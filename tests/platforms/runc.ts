/**
 * Runs the release's container image under runc, as a container engine would: with the image's command, environment,
 * working directory and volume, Docker's default capabilities, and namespaces of its own.
 *
 *   await using member = new Container({ args: ["etcd", "--name=a"], network: host.namespace, mounts: { "/pki": pki } });
 *   await member.untilLogged(/ready to serve client requests/);
 *   assert.equal((await member.exec(["etcdctl", "put", "a", "b"])).stdout, "OK\n");
 */
import { execFile, execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { chmodSync, closeSync, mkdirSync, mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { IMAGE_FILE, type ImageSettings } from "../../packaging/image.ts";
import { until, WAIT_TIMEOUT_MS } from "../harness/processes.ts";
import { artifact, VERSION, withoutRoot, withoutTools } from "./harness.ts";

export { KUBEADM_TAG } from "../../packaging/image.ts";

const DOCKER_CAPABILITIES =
  "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE NET_RAW SETFCAP SETGID SETPCAP SETUID SYS_CHROOT"
    .split(" ")
    .map((name) => `CAP_${name}`);

export interface ContainerOptions {
  /** The program and its arguments. Default: the image's command. */
  readonly args?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** The host's files and directories, by their path in the container. Without one, the image's volume is a new directory. */
  readonly mounts?: Readonly<Record<string, string>>;
  /** The user and group ID. Default: 0. Any other user has no capabilities. */
  readonly user?: number;
  /** A name of `ip netns`, or the path of a network namespace. Default: a new namespace with only a loopback interface. */
  readonly network?: string;
  /** Addresses by host name, for /etc/hosts. */
  readonly hosts?: Readonly<Record<string, string>>;
  readonly isReadOnly?: boolean;
  /** The cgroup's limit for memory and swap together. */
  readonly memoryBytes?: number;
}

export interface Result {
  /** The exit code, or 128 and the number of the signal. */
  readonly status: number;
  readonly stdout: string;
  readonly stderr: string;
}

/** For the option `skip`: false if the image can be built and run here, else the reason. */
export function withoutRunc(): string | false {
  return withoutRoot() || withoutTools("runc", "umoci", "skopeo", "go", "dpkg-deb");
}

/** Returns the path of the release's OCI archive, which is built if necessary. */
export function imageArchive(): string {
  return join(artifact("image"), IMAGE_FILE);
}

export interface UnpackedImage {
  /** The OCI layout: the archive's contents. */
  readonly layout: string;
  /** The root file system for this machine's architecture. Do not change it. */
  readonly root: string;
  readonly settings: ImageSettings;
}

let unpacked: (UnpackedImage & { readonly scratch: string }) | undefined;
const running = new Set<Container>();
let count = 0;

/** Unpacks the image, once for each process. */
export function unpackedImage(): UnpackedImage & { readonly scratch: string } {
  if (unpacked !== undefined) return unpacked;
  const archive = imageArchive();
  const scratch = mkdtempSync(join(tmpdir(), "quorate-runc-"));
  process.once("exit", () => {
    for (const container of running) container.remove();
    rmSync(scratch, { recursive: true, force: true });
  });
  const [layout, bundle] = [join(scratch, "layout"), join(scratch, "image")];
  mkdirSync(layout);
  execFileSync("tar", ["xf", archive, "-C", layout]);
  const image = `${layout}:${VERSION}-${process.arch === "x64" ? "amd64" : process.arch}`;
  execFileSync("umoci", ["unpack", "--image", image, bundle]);
  const { config } = JSON.parse(execFileSync("skopeo", ["inspect", "--config", "--raw", `oci:${image}`]).toString());
  unpacked = { scratch, layout, root: join(bundle, "rootfs"), settings: config };
  return unpacked;
}

export class Container implements AsyncDisposable {
  /** Resolves with the exit code of the container's process, or with 128 and the number of the signal. */
  readonly exited: Promise<number>;
  readonly #id = `quorate-${process.pid}-${count++}`;
  readonly #bundle: string;
  #hasExited = false;

  /** Starts the container. */
  constructor(options: ContainerOptions = {}) {
    const { scratch, root } = unpackedImage();
    this.#bundle = join(scratch, this.#id);
    mkdirSync(this.#bundle);
    // runc creates mount points in the root file system, so each container has its own directories.
    execFileSync("cp", ["--archive", "--link", root, join(this.#bundle, "rootfs")]);
    writeFileSync(join(this.#bundle, "config.json"), JSON.stringify(specification(options, this.#bundle)));
    const log = openSync(join(this.#bundle, "log"), "a");
    const child = spawn("runc", ["run", "--bundle", this.#bundle, this.#id], { stdio: ["ignore", log, log] });
    closeSync(log);
    running.add(this);
    this.exited = once(child, "exit").then(([code]) => {
      this.#hasExited = true;
      return code;
    });
  }

  /** Standard output and standard error so far. */
  get log(): string {
    return readFileSync(join(this.#bundle, "log"), "utf8");
  }

  /** Rejects with the log if the container exits first, or after a minute. */
  async untilLogged(pattern: RegExp): Promise<void> {
    await until("it is logged", () => pattern.test(this.log) || this.#hasExited).catch(() => {});
    if (!pattern.test(this.log)) throw new Error(`the container has not logged ${pattern}:\n${this.log}`);
  }

  /** Runs a command in the container, with its user and environment, as `docker exec` does. */
  exec(args: readonly string[], timeoutMs: number = WAIT_TIMEOUT_MS): Promise<Result> {
    return new Promise((resolve) => {
      const child = execFile("runc", ["exec", this.#id, ...args], { timeout: timeoutMs }, (error, stdout, stderr) =>
        resolve({ status: error === null ? 0 : Number(error.code ?? 255), stdout, stderr }),
      );
      child.stdin!.end();
    });
  }

  /** Signals the container's process, and resolves as `exited` does. After a minute it is killed. */
  async stop(signal: NodeJS.Signals = "SIGTERM"): Promise<number> {
    const send = (name: string): boolean => this.#hasExited || spawnSync("runc", ["kill", this.#id, name]).status === 0;
    await until("the container exists", () => send(signal));
    const timer = setTimeout(() => send("SIGKILL"), WAIT_TIMEOUT_MS);
    return this.exited.finally(() => clearTimeout(timer));
  }

  /** Kills the container, and deletes its cgroups. The log stays readable. */
  remove(): void {
    spawnSync("runc", ["delete", "--force", this.#id]);
    running.delete(this);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop("SIGKILL");
    this.remove();
  }
}

/** Returns runc's configuration, and creates the files in `bundle` that it mounts. */
function specification(options: ContainerOptions, bundle: string): object {
  const { settings } = unpackedImage();
  const { user = 0, network, memoryBytes } = options;
  execFileSync("runc", ["spec"], { cwd: bundle });
  const defaults = JSON.parse(readFileSync(join(bundle, "config.json"), "utf8"));

  const hosts = Object.entries({ localhost: "127.0.0.1", ...options.hosts });
  writeFileSync(join(bundle, "hosts"), hosts.map(([name, address]) => `${address} ${name}\n`).join(""));
  // An engine gives a new volume the permissions of the image's directory.
  mkdirSync(join(bundle, "volume"));
  chmodSync(join(bundle, "volume"), 0o1777);
  const [volume] = Object.keys(settings.Volumes!);
  const mounts = { "/etc/hosts": join(bundle, "hosts"), [volume!]: join(bundle, "volume"), ...options.mounts };

  const capabilities = user === 0 ? DOCKER_CAPABILITIES : [];
  const path = network?.replace(/^(?!\/)/, "/run/netns/");
  return {
    ...defaults,
    hostname: "container",
    root: { path: "rootfs", readonly: options.isReadOnly ?? false },
    process: {
      args: options.args ?? settings.Cmd,
      env: [...settings.Env!, ...Object.entries(options.env ?? {}).map(([name, value]) => `${name}=${value}`)],
      cwd: settings.WorkingDir,
      user: { uid: user, gid: user },
      capabilities: { bounding: capabilities, effective: capabilities, permitted: capabilities },
      noNewPrivileges: true,
    },
    mounts: [
      ...defaults.mounts,
      ...Object.entries(mounts).map(([destination, source]) => ({ destination, source, options: ["rbind"] })),
    ],
    linux: {
      ...defaults.linux,
      namespaces: defaults.linux.namespaces.map(({ type }: { type: string }) =>
        type === "network" ? { type, path } : { type },
      ),
      resources: { ...defaults.linux.resources, memory: { limit: memoryBytes, swap: memoryBytes } },
    },
  };
}
