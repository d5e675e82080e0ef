/** Builds and runs bench/api-server-load, which writes, watches and lists as Kubernetes' API servers do. */
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { dirname, join } from "node:path";
import { createInterface } from "node:readline";
import type { MeasuredCluster } from "./servers.ts";
import { scaled } from "./settings.ts";

const GENERATOR = join(import.meta.dirname, "../out/api-server-load");

/** An input line of the command `steady`, which steady.go describes. */
type SteadyInput = "begin" | `begin ${number}` | "mute" | "end";

export interface LoadGenerator {
  send(line: SteadyInput): void;
  /** Resolves with the generator's next report. */
  next<Report>(): Promise<Report>;
  stop(): Promise<void>;
}

export function buildGenerator(): void {
  execFileSync("go", ["build", "-buildvcs=false", "-o", GENERATOR, "."], {
    cwd: join(import.meta.dirname, "../api-server-load"),
    stdio: "inherit",
  });
}

export function startGenerator({ kind, members }: MeasuredCluster, command: string, ...flags: string[]): LoadGenerator {
  const common = [
    `-endpoints=${members.map(({ place }) => place.clientUrl).join(",")}`,
    `-keys=${dirname(members[0]!.place.dataDirectory)}`,
    `-pods=${scaled(150_000)}`,
  ];
  const child = spawn(GENERATOR, [command, ...common, ...flags], { stdio: ["pipe", "pipe", "inherit"] });
  const exited = once(child, "exit");
  const lines = createInterface(child.stdout)[Symbol.asyncIterator]();
  // If the generator has exited, `next` reports it.
  child.stdin.on("error", () => {});
  return {
    send: (line: SteadyInput) => child.stdin.write(`${line}\n`),
    async next<Report>(): Promise<Report> {
      const { done, value } = await lines.next();
      if (done === true) throw new Error(`the load generator's command "${command}" has failed against ${kind}`);
      return JSON.parse(value);
    },
    async stop(): Promise<void> {
      child.kill();
      await exited;
    },
  };
}
