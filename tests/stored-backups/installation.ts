/** Runs the commands and members of one release in a temporary directory, through the command line alone. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CTL_TIMEOUTS, NODE, RunningCommand, ServerProcess, type StartOptions, until } from "../harness/processes.ts";

/** What clients see of a store. */
export interface Contents {
  readonly keys: readonly StoredKey[];
  readonly users: readonly string[];
  /** The granted TTL in seconds, by the lease's ID in hexadecimal. */
  readonly leases: Readonly<Record<string, number>>;
}

export interface StoredKey {
  readonly key: string;
  readonly value: string;
  readonly create_revision: number;
  readonly mod_revision: number;
  readonly version: number;
  readonly lease?: string;
}

export class Installation implements AsyncDisposable {
  readonly directory: string = mkdtempSync(join(tmpdir(), "quorate-backups-"));
  readonly #main: string;
  readonly #members: ServerProcess[] = [];

  /** `main` is the release's main file. */
  constructor(main: string) {
    this.#main = main;
  }

  /** Runs a command that must succeed, and returns its standard output. */
  async run(...words: readonly string[]): Promise<string> {
    const command = new RunningCommand(NODE, [this.#main, ...words], { cwd: this.directory });
    command.child.stdin!.end();
    const { code, stdout, stderr } = await command.end();
    assert.equal(code, 0, `quorate ${words.join(" ")}\n${stdout}${stderr}`);
    return stdout;
  }

  ctl(member: ServerProcess, ...words: readonly string[]): Promise<string> {
    return this.run("ctl", `--endpoints=${member.endpoint}`, ...CTL_TIMEOUTS, ...words);
  }

  /** Starts a member whose data directory is `folder`/data. */
  async start(folder: string, options: StartOptions = {}): Promise<ServerProcess> {
    const directory = join(this.directory, folder);
    const member = await ServerProcess.quorate({ ...options, main: this.#main, directory, cwd: this.directory });
    this.#members.push(member);
    return member;
  }

  async contentsOf(member: ServerProcess): Promise<Contents> {
    // A lease's ID has more digits than a number holds.
    const range = (await this.ctl(member, "get", "", "--prefix", "-w=json")).replaceAll(
      /"lease":(\d+)/g,
      '"lease":"$1"',
    );
    const encoded: StoredKey[] = JSON.parse(range).kvs ?? [];
    const keys = encoded.map((each) => ({ ...each, key: atob(each.key), value: atob(each.value) }));

    const users = linesOf(await this.ctl(member, "user", "list"));

    const leases: Record<string, number> = {};
    for (const id of linesOf(await this.ctl(member, "lease", "list")).slice(1)) {
      leases[id] = JSON.parse(await this.ctl(member, "lease", "timetolive", id, "-w=json"))["granted-ttl"];
    }
    return { keys, users, leases };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#members.map((member) => member.dispose()));
    rmSync(this.directory, { recursive: true, force: true, maxRetries: 5 });
  }
}

export async function untilStored({ endpoint }: ServerProcess): Promise<void> {
  await until("all writes are in the destination", async () => {
    const metrics = await fetch(`http://${endpoint}/metrics`).then((response) => response.text());
    return /^quorate_backup_lag_seconds 0$/m.test(metrics);
  });
}

export function linesOf(output: string): string[] {
  return output.split("\n").filter((line) => line !== "");
}
