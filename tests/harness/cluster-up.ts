/** Runs `quorate cluster up` as a child process, and inspects it through its output. */
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { TestContext } from "node:test";
import { portProblem } from "@quorate/local-cluster/free-ports";
import { MAIN, NODE, RunningCommand, until } from "./processes.ts";

/** `quorate cluster up` while it runs. */
export class ClusterUpProcess extends RunningCommand {
  constructor(directory: string, args: readonly string[]) {
    super(NODE, [MAIN, "cluster", "up", `--data-dir=${directory}`, ...args]);
    started.push(this);
  }

  /** Kills the command and its members. */
  async dispose(): Promise<void> {
    await this.stop();
    for (const pid of this.pids()) killIfRunning(pid);
  }

  /** Kills the command, and waits until its members have noticed and released their ports. */
  async kill(): Promise<void> {
    await this.stop("SIGKILL");
    for (const [, port] of this.output.matchAll(/is ready on \S+:(\d+),/g)) {
      await until("its port is free", async () => (await portProblem(Number(port))) === null);
    }
    await this.dispose();
  }

  /** Process ids of all members that were ever ready, the latest last. */
  pids(name = "\\w+"): number[] {
    return [...this.output.matchAll(new RegExp(`^${name} +\\| is ready on .*, pid (\\d+)$`, "gm"))].map((match) =>
      Number(match[1]),
    );
  }

  get endpoints(): string {
    return /export ETCDCTL_ENDPOINTS=(\S+)/.exec(this.output)![1]!;
  }

  get firstPort(): number {
    return Number(/:(\d+)/.exec(this.endpoints)![1]);
  }

  /** Waits until the output matches `text`. Throws with the output if the command exits first or times out. */
  prints(text: RegExp): Promise<boolean> {
    return this.until(`it prints ${text}`, () => text.test(this.output));
  }

  untilReady(): Promise<boolean> {
    return this.prints(/ cluster status\n/);
  }
}

const started: ClusterUpProcess[] = [];

/** A directory for this test's clusters. When the test ends, they are stopped and the directory is removed. */
export function freshDirectory(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), "quorate-cluster-"));
  t.after(async () => {
    for (const up of started.splice(0)) await up.dispose();
    rmSync(directory, { recursive: true, force: true, maxRetries: 5 });
  });
  return join(directory, "c");
}

export function isRunning(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
}

function killIfRunning(pid: number): void {
  if (isRunning(pid)) process.kill(pid, "SIGKILL");
}
