/** A machine with one member, and a shell in which a test types what an operator would. */
import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { isServing } from "@quorate/local-cluster/member-probes";
import {
  CTL_TIMEOUTS,
  freePorts,
  type InitialMember,
  MAIN,
  NODE,
  type Ports,
  RunningCommand,
  ServerProcess,
  until,
} from "../harness/processes.ts";

export type Environment = Readonly<Record<string, string>>;

export interface Destination {
  /** The value of --backup-to. */
  readonly place: string;
  /** What members and commands need to reach it. */
  readonly environment: Environment;
}

interface MachineOptions {
  readonly name?: string;
  /** Mounts {@link Machine.ownBackups} at the destination, for this machine's processes alone. */
  readonly hasOwnDirectory?: boolean;
}

interface TypingOptions {
  /** The expected exit code. Default: 0. */
  readonly code?: number;
  readonly environment?: Environment;
}

export const CONTINUOUS = "--backup-continuous=1s";

export class Machine implements InitialMember {
  readonly name: string;
  readonly ports: Ports;
  readonly directory: string = mkdtempSync(join(tmpdir(), "quorate-catalog-"));
  readonly dataDirectory: string = join(this.directory, "data");
  readonly ownBackups: string = join(this.directory, "own-backups");
  readonly #bin = join(this.directory, "bin");
  readonly #destination: Destination;
  readonly #commands: RunningCommand[] = [];
  #member: ServerProcess | null = null;

  private constructor(destination: Destination, name: string, ports: Ports) {
    this.#destination = destination;
    this.name = name;
    this.ports = ports;
  }

  /** The machine is removed after the test. */
  static async create(t: TestContext, destination: Destination, options: MachineOptions = {}): Promise<Machine> {
    const machine = new Machine(destination, options.name ?? "default", await freePorts());
    t.after(() => machine.#dispose());
    machine.#install(options.hasOwnDirectory ?? false);
    return machine;
  }

  /** Returns a machine whose sole member has begun a continuous backup. */
  static async backingUp(t: TestContext, destination: Destination): Promise<Machine> {
    const machine = await Machine.create(t, destination);
    await machine.start();
    await machine.untilBackup();
    return machine;
  }

  /** The flags with which a client's command reaches the member. */
  get connection(): string {
    return [this.endpoints, ...CTL_TIMEOUTS].join(" ");
  }

  get endpoints(): string {
    return `--endpoints=127.0.0.1:${this.ports.client}`;
  }

  /** Whether the member runs, and has made a full backup since its start. */
  get hasBackedUp(): boolean {
    return this.#member !== null && this.#member.logged("made a backup").length > 0;
  }

  get #clientUrl(): string {
    return `http://127.0.0.1:${this.ports.client}`;
  }

  async start(flags: readonly string[] = [CONTINUOUS], cluster: readonly InitialMember[] = [this]): Promise<void> {
    const { place, environment } = this.#destination;
    this.#member = await ServerProcess.quorate({
      name: this.name,
      ports: this.ports,
      directory: this.directory,
      node: join(this.#bin, "node-here"),
      flags: ["--unsafe-no-fsync", `--backup-to=${place}`, ...flags],
      cluster,
      environment,
    });
  }

  /** Starts the member by a printed command. The environment keeps it off the default client port. */
  async startBy(line: string): Promise<void> {
    const environment = { ETCD_LISTEN_CLIENT_URLS: this.#clientUrl, ETCD_ADVERTISE_CLIENT_URLS: this.#clientUrl };
    const server = this.#spawn(`exec ${line}`, environment);
    await server.until("it has made a backup", () => server.output.includes("made a backup"));
  }

  async stop(signal: NodeJS.Signals = "SIGTERM"): Promise<void> {
    await this.#member?.kill(signal);
    this.#member = null;
  }

  /** Runs a line in the shell, and resolves with its stdout and stderr. */
  async type(line: string, { code = 0, environment = {} }: TypingOptions = {}): Promise<string> {
    const command = this.#spawn(line, environment);
    const end = await command.end();
    assert.equal(end.code, code, `${line}\n${command.output}`);
    return command.output;
  }

  restore(words: string, options: TypingOptions = {}): Promise<string> {
    return this.type(`quorate cluster restore ${words} --data-dir=${this.dataDirectory} --yes`, options);
  }

  /** Resolves with the status, whether or not the cluster is healthy. */
  status(): Promise<string> {
    return this.type(`quorate cluster status ${this.endpoints} || true`);
  }

  untilStatus(pattern: RegExp): Promise<string> {
    return until(`the status has ${pattern}`, async () => {
      const status = await this.status();
      return pattern.test(status) && status;
    });
  }

  async untilBackup(): Promise<void> {
    await until("the member has made a backup", () => this.hasBackedUp);
  }

  /** Resolves with the revision, when the continuous backup has it. */
  async store(key: string, value: string): Promise<number> {
    const revision = await this.put(key, value);
    await this.untilStored();
    return revision;
  }

  async untilStored(): Promise<void> {
    await until("all writes are stored", async () => {
      const metrics = await fetch(`${this.#clientUrl}/metrics`);
      return /^quorate_backup_lag_seconds 0$/m.test(await metrics.text());
    });
  }

  async put(key: string, value: string): Promise<number> {
    const { header } = await this.#call("put", { key: btoa(key), value: btoa(value) });
    return Number(header.revision);
  }

  /** Deletes the key, so that only the continuous backup knows of it and of its deletion. */
  async deleteAndCompact(key: string): Promise<void> {
    await this.#call("deleterange", { key: btoa(key) });
    await this.compact(await this.store("other", "kept"));
  }

  async compact(revision: number): Promise<void> {
    await this.#call("compaction", { revision, physical: true });
  }

  /** Resolves with all keys and their values. */
  async data(): Promise<Record<string, string>> {
    const { kvs = [] } = await this.#call("range", { key: "AA==", range_end: "AA==" });
    return Object.fromEntries(kvs.map(({ key, value }) => [atob(key), atob(value)]));
  }

  async #call(method: string, request: object): Promise<KvResponse> {
    await until("the member serves", () => isServing(this.#clientUrl));
    const response = await fetch(`${this.#clientUrl}/v3/kv/${method}`, {
      method: "POST",
      body: JSON.stringify(request),
    });
    const text = await response.text();
    assert.ok(response.ok, text);
    return JSON.parse(text);
  }

  #install(hasOwnDirectory: boolean): void {
    mkdirSync(this.#bin);
    mkdirSync(this.ownBackups);
    const script = (name: string, line: string): void =>
      writeFileSync(join(this.#bin, name), `#!/bin/sh\nexec ${line} "$@"\n`, { mode: 0o700 });

    const mount = `mount --bind ${this.ownBackups} ${this.#destination.place}`;
    const here = hasOwnDirectory ? `unshare --mount sh -ec '${mount}; exec "$@"' -` : "";
    script("node-here", `${here} "${NODE}"`);
    script("shell-here", `${here} sh`);
    script("node", `"${NODE}"`);
    script("quorate", `"${NODE}" "${MAIN}"`);
  }

  #spawn(line: string, environment: Environment): RunningCommand {
    const PATH = `${this.#bin}:${process.env.PATH}`;
    const env = { ...process.env, PATH, ...this.#destination.environment, ...environment };
    const command = new RunningCommand(join(this.#bin, "shell-here"), ["-c", line], { cwd: this.directory, env });
    command.child.stdin!.end();
    this.#commands.push(command);
    return command;
  }

  async #dispose(): Promise<void> {
    await this.stop("SIGKILL");
    await Promise.all(this.#commands.map((command) => command.stop()));
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 5 });
  }
}

interface KvResponse {
  readonly header: { readonly revision: string };
  readonly kvs?: readonly { readonly key: string; readonly value: string }[];
}

/** Starts a cluster of three with a continuous backup, and resolves with its machines, the writer first. */
export async function startThree(
  t: TestContext,
  destination: Destination,
  options: MachineOptions = {},
): Promise<[Machine, Machine, Machine]> {
  const machines = await Promise.all(
    ["m1", "m2", "m3"].map((name) => Machine.create(t, destination, { ...options, name })),
  );
  await Promise.all(machines.map((machine) => machine.start([CONTINUOUS], machines)));

  const writer = await untilWriter(machines);
  const [second, third] = machines.filter((machine) => machine !== writer);
  return [writer, second!, third!];
}

export function untilWriter(machines: readonly Machine[]): Promise<Machine> {
  return until("a member has made a backup", () => machines.find(({ hasBackedUp }) => hasBackedUp));
}

/** Returns the first group of `pattern`, which the output must have. */
export function printed(output: string, pattern: RegExp): string {
  assert.match(output, pattern);
  return pattern.exec(output)![1]!;
}
