/**
 * Runs `quorate` as an operator does. Only a command that changes nothing is ever repeated, so that advice which fails at
 * first fails its test.
 */
import assert from "node:assert/strict";
import { join } from "node:path";
import { type ClusterMember, STABLE_LEADER } from "../harness/cluster.ts";
import { type CommandResult, runQuorate, sleep, until } from "../harness/processes.ts";

/** The flags of members on loopback. Without the last one, a cluster waits five seconds before it adds a member. */
export const FLAGS: readonly string[] = [STABLE_LEADER, "--heartbeat-interval=300", "--strict-reconfig-check=false"];
/** A status costs the command and the members half a second of CPU time, so each pause is this much longer than the last. */
const STATUS_PAUSE_STEP_MS = 1000;
const STATUS_PAUSE_MS_MAX = 4000;

export const dataOf = ({ directory }: ClusterMember): string => join(directory, "data");
export const at = ({ clientUrl }: ClusterMember): string => `--endpoints=${clientUrl}`;

/** Resolves with the command's output. Throws unless it exits with `expectedCode`. */
export async function quorate(expectedCode: number, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await runQuorate(args);
  assert.equal(code, expectedCode, stdout + stderr);
  return stdout + stderr;
}

export async function put(member: ClusterMember, key: string): Promise<void> {
  await member.untilHealthy();
  await member.calls.put(key, "v");
}

export async function has(member: ClusterMember, key: string): Promise<boolean> {
  await member.untilHealthy();
  return (await member.calls.get(key)) !== undefined;
}

/**
 * Repeats a command that only reports, until it prints `text` and, if that is given, exits with `code`. Resolves with its
 * output. `text` also matches across the line breaks of a wrapped paragraph.
 */
export async function untilReported(
  report: () => Promise<CommandResult>,
  text: RegExp,
  code?: number,
): Promise<string> {
  let last: CommandResult | undefined;
  let count = 0;
  return until(`the report has ${text}`, async () => {
    await sleep(Math.min(count++ * STATUS_PAUSE_STEP_MS, STATUS_PAUSE_MS_MAX));
    last = await report();
    const matches = text.test(last.stdout) || text.test(oneLine(last.stdout));
    return matches && last.code === (code ?? last.code) && last.stdout;
  }).catch(({ message }: Error) =>
    assert.fail(`${message}; it exits with ${last?.code}:\n${last?.stdout}${last?.stderr}`),
  );
}

/** Waits until `cluster status` prints `text`, and resolves with its output on one line. */
export async function untilStatus(member: ClusterMember, text: RegExp): Promise<string> {
  return oneLine(await untilReported(() => runQuorate(["cluster", "status", at(member)]), text));
}

export function oneLine(text: string): string {
  return text.replace(/\s+/g, " ");
}
