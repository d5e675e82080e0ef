/**
 * Simulates a container of packaging/Dockerfile's image: PID 1 in its own namespaces, with the pod's user, network,
 * host name and volumes, on a root that it cannot write. That root has the host's programs, this checkout, and the
 * image's container.sh.
 */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, readFileSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join, relative } from "node:path";
import { MemberProcess } from "@quorate/local-cluster/member-process";
import { nullOnError } from "@quorate/platform";
import type { Host } from "../harness/network.ts";
import { NODE } from "../harness/processes.ts";
import { unless } from "../harness/programs.ts";

const ROOT = join(import.meta.dirname, "../..");
const DOCKERFILE = readFileSync(join(ROOT, "packaging/Dockerfile"), "utf8");
const IMAGE_COMMAND: readonly string[] = JSON.parse(/^CMD (.*)$/m.exec(DOCKERFILE)![1]!);
const WORKING_DIRECTORY = [...DOCKERFILE.matchAll(/^WORKDIR (.*)$/gm)].at(-1)![1]!;
/** The image runs Node under this name (packaging/quorate.sh), by which `pidof` finds a member. */
const IMAGE_NODE = "/opt/quorate/lib/quorate";
const SIGTERM_BIT = 1n << 14n;
const NAMESPACE_FLAGS = ["--mount", "--uts", "--pid", "--fork"];
const HOST_DIRECTORIES = ["/usr", "/bin", "/sbin", "/lib", "/lib64", "/dev"].filter(existsSync);

export interface ContainerOptions {
  readonly host: Host;
  readonly hostname: string;
  readonly user: number;
  readonly group: number;
  /** The pod's fsGroup. */
  readonly volumeGroup: number;
  /** The main file of the image's Quorate, below the checkout. */
  readonly main: string;
  /** Default: the image's. */
  readonly command: readonly string[] | undefined;
  readonly environment: Readonly<Record<string, string>>;
  /** Host directories to mount, keyed by their paths in the container. */
  readonly mounts: Readonly<Record<string, string>>;
  /** File contents, keyed by their paths in the container. */
  readonly files: Readonly<Record<string, string>>;
}

export class Container {
  readonly process: MemberProcess;
  /** A script that runs its arguments with the container's network, files and variables, as `kubectl exec` does. */
  readonly execScript: string;
  readonly #command: readonly string[];
  #hasStarted = false;
  #wasKilled = false;

  /** `directory` must not exist yet. */
  constructor(directory: string, options: ContainerOptions) {
    const { host, hostname, user, group, volumeGroup, main, environment } = options;
    const root = join(directory, "root");
    const files = {
      ...options.files,
      "/opt/quorate/container.sh": readFileSync(join(ROOT, "packaging/container.sh"), "utf8"),
      "/opt/quorate/bin/quorate": `#!/bin/sh\nexec ${IMAGE_NODE} /opt/checkout/${relative(ROOT, main)} "$@"\n`,
      [IMAGE_NODE]: "",
    };
    for (const [path, text] of Object.entries(files)) {
      mkdirSync(dirname(root + path), { recursive: true });
      writeFileSync(root + path, text, { mode: 0o755 });
    }
    const folders = {
      ...Object.fromEntries(HOST_DIRECTORIES.map((path) => [path, path])),
      "/opt/checkout": ROOT,
      ...options.mounts,
    };
    for (const path of [...Object.keys(folders), "/proc", "/opt/path", WORKING_DIRECTORY])
      mkdirSync(root + path, { recursive: true });
    symlinkSync(IMAGE_NODE, `${root}/opt/quorate/lib/node`);
    symlinkSync("/opt/quorate/container.sh", `${root}/opt/path/quorate`);

    const variables = Object.entries({ PATH: "/opt/path:/usr/bin:/bin", HOSTNAME: hostname, ...environment });
    const inside = [
      ...Object.entries({ ...folders, [IMAGE_NODE]: NODE }).map(([path, source]) =>
        line("mount", "--bind", source, root + path),
      ),
      line("mount", "-t", "proc", "proc", `${root}/proc`),
      `${line("echo", hostname)} > /proc/sys/kernel/hostname`,
      `exec ${line("unshare", `--root=${root}`, `--wd=${WORKING_DIRECTORY}`)} ` +
        `${line("setpriv", `--reuid=${user}`, `--regid=${group}`, `--groups=${volumeGroup}`)} ` +
        `${line("env", "-i", ...variables.map((each) => each.join("=")))} "$@"`,
    ];
    const [program, args] = host.command("unshare", [...NAMESPACE_FLAGS, "sh", "-ec", inside.join("\n"), "sh"]);
    this.execScript = join(directory, "enter");
    writeFileSync(this.execScript, `#!/bin/sh\nexec ${line(program, ...args)} "$@"\n`, { mode: 0o755 });
    this.process = new MemberProcess(hostname);
    this.#command = options.command ?? IMAGE_COMMAND;
  }

  get isRunning(): boolean {
    return this.#hasStarted && !this.process.hasExited;
  }

  start(): void {
    this.#hasStarted = true;
    this.#wasKilled = false;
    this.process.launch({ program: this.execScript, args: this.#command });
  }

  /** True if the program exited with an error of its own, rather than being killed. */
  async hasFailed(): Promise<boolean> {
    const { code } = await this.process.ended();
    // Some versions of unshare end with 1 when their child is killed.
    return !this.#wasKilled && (code === 1 || code === 2);
  }

  kill(): void {
    this.#wasKilled = true;
    this.#signal("SIGKILL");
  }

  /**
   * Sends SIGTERM. Returns false if the process has no handler yet, because PID 1 ignores signals that it does not
   * catch.
   */
  terminate(): boolean {
    return this.#signal("SIGTERM", (pid) => {
      const [, caught] = /^SigCgt:\s*(\w+)/m.exec(readFileSync(`/proc/${pid}/status`, "latin1"))!;
      return (BigInt(`0x${caught}`) & SIGTERM_BIT) !== 0n;
    });
  }

  /** Runs a shell's command among the processes of the running container, which {@link execScript} does not. */
  runBeside(command: string): void {
    execFileSync("nsenter", [
      `--target=${this.#firstPid()}`,
      "--pid",
      "--mount",
      "--root",
      "--wd",
      "sh",
      "-ec",
      command,
    ]);
  }

  /** Returns where in the kernel each thread of PID 1 waits, for the message of a failed test. */
  threadStates(): string {
    const states = nullOnError(() => {
      const tasks = `/proc/${this.#firstPid()}/task`;
      const read = (id: string, file: string): string => readFileSync(`${tasks}/${id}/${file}`, "latin1").trim();
      return readdirSync(tasks).map((id) => `${read(id, "comm")} in ${read(id, "wchan")}`);
    });
    return states?.join(", ") ?? "its process is gone";
  }

  /** Returns the host PID of the container's PID 1. The direct child is unshare, which does not forward signals. */
  #firstPid(): number {
    const { pid } = this.process;
    return Number.parseInt(readFileSync(`/proc/${pid}/task/${pid}/children`, "latin1"), 10);
  }

  #signal(signal: NodeJS.Signals, isTime: (pid: number) => boolean = () => true): boolean {
    try {
      const child = this.#firstPid();
      return child > 0 && isTime(child) && process.kill(child, signal);
    } catch {
      // The process has already exited.
      return false;
    }
  }
}

/** For the option `skip`: false if containers can be made here, else why not. */
export function withoutContainers(): string | false {
  const words = [...NAMESPACE_FLAGS, "--mount-proc", "--root=/", "setpriv", "--reuid=2379", "true"];
  return unless(() => execFileSync("unshare", words, { stdio: "pipe" }), "no container can be made here");
}

/** These words, as a shell reads them. */
export function line(...words: readonly string[]): string {
  return words.map((word) => `'${word.replaceAll("'", "'\\''")}'`).join(" ");
}
