/**
 * Numbered machines for members that are started with --address or --join. Each machine is a loopback address, because
 * such members always use the same ports. They are killed when the test file ends.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after } from "node:test";
import { MemberProcess } from "@quorate/local-cluster/member-process";
import { MAIN, NODE, runQuorate, until } from "./processes.ts";

/** The first three octets of all addresses in this test. They differ between runs. */
export const NETWORK: string = `127.${50 + (process.pid % 200)}.${Math.floor(process.pid / 200) % 250}`;
export const directory: string = mkdtempSync(join(tmpdir(), "quorate-join-"));
const started: MemberProcess[] = [];
after(async () => {
  await Promise.all(started.map((member) => member.end("SIGKILL")));
  rmSync(directory, { recursive: true });
});

/** For the `skip` option: systems other than Linux have only 127.0.0.1. On macOS, a connection to another one hangs. */
export const skip: string | false = await new Promise<string | false>((resolve) => {
  const probe = createServer().listen(0, `${NETWORK}.1`, () => probe.close(() => resolve(false)));
  probe.on("error", () => resolve("this machine has no other loopback addresses"));
});

/** Resolves with the output of a command on this machine. Rejects with its errors if it fails. */
export async function quorate(machine: number, ...args: string[]): Promise<string> {
  const environment = { ETCDCTL_ENDPOINTS: `${NETWORK}.${machine}:2379`, ETCD_DATA_DIR: dataOf(machine) };
  const { code, stdout, stderr } = await runQuorate(args, { environment, cwd: directory });
  assert.equal(code, 0, stderr);
  return stdout;
}

export function dataOf(machine: number): string {
  return join(directory, String(machine));
}

export function serve(machine: number, ...flags: string[]): MemberProcess {
  const member = new MemberProcess(`machine ${machine}`, { keptLogCharacters: 100_000 });
  const own = ["--address", `${NETWORK}.${machine}`, "--data-dir", dataOf(machine), "--unsafe-no-fsync"];
  member.launch({ program: NODE, args: [MAIN, "serve", ...own, ...flags] });
  started.push(member);
  return member;
}

export async function invitation(machine: number): Promise<string> {
  const printed = await quorate(machine, "cluster", "invite");
  return /^On the new machine, within an hour: {2}.* serve --join (q1-\S+)\n$/.exec(printed)![1]!;
}

export async function untilVotes(member: MemberProcess): Promise<void> {
  await until(`${member.name} votes`, () => {
    if (member.hasExited) throw new Error(member.log);
    return member.log.includes("this member votes now, and can invite others");
  });
}
