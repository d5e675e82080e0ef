/** By default Node opens its debugger on SIGUSR1. A member ignores the signal, however it was started. */
import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, mkdtempSync, readdirSync, readFileSync, readlinkSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { freePort } from "@quorate/local-cluster/free-ports";
import { initialClusterOf, memberFlags } from "@quorate/local-cluster/member-flags";
import { isServing } from "@quorate/local-cluster/member-probes";
import { freePorts, MAIN, NODE, until } from "./harness/processes.ts";

const SERVER = join(import.meta.dirname, "../packages/server/src/index.ts");
const root = mkdtempSync(join(tmpdir(), "debugger-"));
const started: ChildProcess[] = [];
after(async () => {
  for (const child of started) {
    const ended = new Promise((resolve) => child.once("exit", resolve));
    if (child.exitCode === null && child.signalCode === null && child.kill()) await ended;
  }
  rmSync(root, { recursive: true, force: true });
});

const WAYS: Readonly<Record<string, (flags: readonly string[]) => readonly string[]>> = {
  "quorate serve": (flags) => [MAIN, "serve", ...flags],
  "a program that imports the server": (flags) => [
    "--input-type=module",
    "-e",
    `import { serve } from ${JSON.stringify(SERVER)}; process.exit(await serve(${JSON.stringify(flags)}))`,
  ],
};

for (const [way, argumentsOf] of Object.entries(WAYS)) {
  test(`${way}: SIGUSR1 opens no port`, { skip: process.platform !== "linux" }, async () => {
    const { client, peer } = await freePorts();
    const urls = { clientUrl: `http://127.0.0.1:${client}`, peerUrl: `http://127.0.0.1:${peer}` };
    const place = { name: "default", dataDirectory: join(root, String(client)), ...urls };
    const flags = memberFlags(place, initialClusterOf([place]));
    const { pid } = start(argumentsOf(flags));
    await untilHealthy(client);
    await signalInVain(pid!, client, [client, peer]);
  });
}

test("quorate cluster up: SIGUSR1 opens no port, of a member or of the command", {
  skip: process.platform !== "linux",
}, async () => {
  const base = await freePort();
  const directory = join(root, "cluster");
  const up = start([MAIN, "cluster", "up", "--members=1", `--base-port=${base}`, `--data-dir=${directory}`]);
  await untilHealthy(base);
  await signalInVain(up.pid!, base, [await controlPort(directory)]);
  const children = readFileSync(`/proc/${up.pid}/task/${up.pid}/children`, "latin1").trim().split(" ");
  assert.equal(children.length, 1);
  await signalInVain(Number(children[0]), base, [base, base + 1]);
});

function start(args: readonly string[]): ChildProcess {
  const child = spawn(NODE, args, { stdio: "ignore" });
  started.push(child);
  return child;
}

function untilHealthy(port: number): Promise<boolean> {
  return until("the member is healthy", () => isServing(`http://127.0.0.1:${port}`));
}

/** The port on which the command listens for `quorate cluster start`. */
async function controlPort(directory: string): Promise<number> {
  const file = join(directory, "control.json");
  await until("the command listens for others", () => existsSync(file));
  return JSON.parse(readFileSync(file, "utf8")).port;
}

/** Sends SIGUSR1 and asserts that no port opens. Node would open the debugger port before serving the next request. */
async function signalInVain(pid: number, port: number, expected: readonly number[]): Promise<void> {
  process.kill(pid, "SIGUSR1");
  for (let i = 0; i < 3; i++) await untilHealthy(port);
  assert.deepEqual(
    listeningPorts(pid),
    [...expected].sort((a, b) => a - b),
  );
}

function listeningPorts(pid: number): number[] {
  const sockets = new Set<string>();
  for (const descriptor of readdirSync(`/proc/${pid}/fd`)) {
    try {
      sockets.add(/^socket:\[(\d+)\]$/.exec(readlinkSync(`/proc/${pid}/fd/${descriptor}`))?.[1] ?? "");
    } catch {
      // The file descriptor was closed in the meantime.
    }
  }
  return ["tcp", "tcp6"]
    .flatMap((protocol) => readFileSync(`/proc/${pid}/net/${protocol}`, "latin1").trim().split("\n").slice(1))
    .map((line) => line.trim().split(/\s+/))
    .filter(([, , , state, , , , , , inode]) => state === "0A" && sockets.has(inode!))
    .map(([, local]) => Number.parseInt(local!.split(":")[1]!, 16))
    .sort((a, b) => a - b);
}
