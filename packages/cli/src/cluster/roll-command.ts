/**
 * `quorate cluster roll`: restarts or upgrades all members, one after the other, by a command of the operator's:
 *
 *   all is well? ─▶ plan, asks ─▶ snapshot ─▶ ┌ a follower: the command ─▶ until all is well again ┐ ─▶ the leader, likewise
 *                                             └──────────────── the next one ◀────────────────────┘
 *
 * Whatever goes wrong, no further member is touched. Called again, it begins anew.
 */
import { spawn } from "node:child_process";
import { type ClusterReport, leaderOf, nameOf } from "@quorate/health";
import { ACCESS_OPTIONS, type Access, ASKING, accessOf } from "./access.ts";
import { addressText } from "./endpoint.ts";
import { shellWord } from "./own-command.ts";
import { diagnoseSurvey, type SurveyedMember, type SurveyReport, survey } from "./survey.ts";
import { type OptionTable, type OptionValues, optionsText, readOptions, textOf, UsageError } from "./usage.ts";

export const ROLL_OPTIONS: OptionTable = {
  run: {
    type: "string",
    value: "COMMAND",
    help: "Restarts one member, and returns when that is done. {host}, {name} and {id} stand for the member's.",
  },
  "dry-run": { type: "boolean", help: "Show the plan, and do nothing." },
  yes: { type: "boolean", short: "y", help: "Do not ask." },
  "no-snapshot": { type: "boolean", help: "Take no snapshot before." },
  ...ACCESS_OPTIONS,
  help: { type: "boolean", short: "h" },
};

const HELP = `Usage:

  quorate cluster roll --run 'ssh {host} systemctl restart quorate' [flags]
    Restart or upgrade all members, one after the other and the leader last. Each waits until the others are well.

Flags:
${optionsText(ROLL_OPTIONS)}
Exit codes: 0 all were restarted and are well; 1 something is not well, and no further member was touched; 2 arguments that make no
sense.
`;

const LOOK_EVERY_MS = 1_000;
/** A command may return before its member has gone down. */
const LOOKS_IN_A_ROW = 3;
const WELL_WITHIN_MS = 5 * 60_000;

/** Resolves with the exit code. Rejects with {@link UsageError}. */
export async function rollCommand(args: readonly string[]): Promise<number> {
  const values = readOptions(args, ROLL_OPTIONS);
  if (values.help === true) {
    process.stdout.write(HELP);
    return 0;
  }
  const template = textOf(values, "run");
  if (template === undefined)
    throw new UsageError("--run says how to restart a member: 'ssh {host} systemctl restart quorate'");
  const access = await accessOf(values);
  const { report, problems } = await look(access);
  if (report === null || problems.length > 0)
    return refuse("nothing was restarted, because not all is well before", problems);
  const steps = rollOrder(report.members, report).map((member) => ({ member, command: commandFor(template, member) }));
  const snapshot = values["no-snapshot"] === true ? null : snapshotName(new Date());
  process.stdout.write(planText(steps, snapshot));
  if (values["dry-run"] === true) return 0;
  if (values.yes !== true && !(await isAgreed())) return 1;

  if (snapshot !== null && (await saveSnapshot(snapshot, access, values)) !== 0) {
    return refuse("nothing was restarted, because the snapshot failed; --no-snapshot goes without", []);
  }
  for (const { member, command } of steps) {
    process.stdout.write(`\n${nameOf(member)}: ${command}\n`);
    const code = await run("sh", ["-c", command], process.env);
    if (code !== 0)
      return refuse(`the command for ${nameOf(member)} ended with ${code}; no further member was touched`, []);
    const left = await untilWell(access);
    if (left.length > 0) {
      return refuse(`not all is well after the restart of ${nameOf(member)}; no further member was touched`, left);
    }
    process.stdout.write(`${nameOf(member)} is back, and all is well\n`);
  }
  return 0;
}

/** The leader last, because each change of leader stops writes for a moment; the others by name. */
export function rollOrder<Member extends Pick<SurveyedMember, "id">>(
  members: readonly Member[],
  report: ClusterReport,
): readonly Member[] {
  const leader = leaderOf(report)?.id;
  return [...members.filter(({ id }) => id !== leader), ...members.filter(({ id }) => id === leader)];
}

/** The member's values are words of their own, whatever is in them. */
export function commandFor(template: string, member: Pick<SurveyedMember, "id" | "name" | "clientUrls">): string {
  const host = new URL(member.clientUrls[0] ?? "http://unknown").hostname.replace(/^\[(.*)\]$/, "$1");
  const values: Readonly<Record<string, string>> = { host, name: member.name, id: member.id };
  return template.replaceAll(/\{(host|name|id)\}/g, (_, key: string) => shellWord(values[key]!));
}

/** `problems`: what is not well, for people; empty if all is. */
async function look({ addresses, credentials }: Access): Promise<{ report: SurveyReport | null; problems: string[] }> {
  const seen = await survey({ addresses, credentials, ...ASKING });
  const { health, findings } = diagnoseSurvey(seen, Date.now());
  const problems = findings.filter(({ severity }) => severity !== "note").map(({ title }) => title);
  return { report: seen.report, problems: health === "healthy" ? [] : problems };
}

/** Resolves with what is still not well when the time is over; with nothing as soon as all is. */
async function untilWell(access: Access): Promise<readonly string[]> {
  const endMs = performance.now() + WELL_WITHIN_MS;
  for (let wellCount = 0; ; ) {
    await new Promise((resolve) => setTimeout(resolve, LOOK_EVERY_MS));
    const { problems } = await look(access);
    wellCount = problems.length === 0 ? wellCount + 1 : 0;
    if (wellCount === LOOKS_IN_A_ROW) return [];
    if (performance.now() > endMs) return problems;
  }
}

interface Step {
  readonly member: SurveyedMember;
  readonly command: string;
}

function planText(steps: readonly Step[], snapshot: string | null): string {
  const voters = steps.filter(({ member }) => !member.isLearner).length;
  const pause =
    voters < 3 ? `With ${voters === 1 ? "one voter" : "two voters"} nothing can be written while one restarts.\n` : "";
  const before = snapshot === null ? "" : `  first a snapshot: ${snapshot}\n`;
  const lines = steps.map(({ member, command }, i) => `  ${i + 1}. ${nameOf(member)}: ${command}\n`);
  return `${before}${lines.join("")}Each waits until all members are well again.\n${pause}`;
}

/** At a terminal. Elsewhere nobody could answer, and --yes has to be given. */
async function isAgreed(): Promise<boolean> {
  if (process.stdin.isTTY !== true) throw new UsageError("there is no terminal to ask at: --yes goes on without");
  // Only here: completing a command in a shell loads this file, too.
  const { createInterface } = await import("node:readline/promises");
  const terminal = createInterface({ input: process.stdin, output: process.stdout });
  try {
    return /^y(es)?$/i.test((await terminal.question("Go on? [y/N] ")).trim());
  } finally {
    terminal.close();
  }
}

function snapshotName(now: Date): string {
  return `before-roll-${now.toISOString().slice(0, 19).replaceAll(/[:-]/g, "")}.db`;
}

function saveSnapshot(file: string, { addresses }: Access, values: OptionValues): Promise<number | string> {
  const [address] = addresses;
  const endpoint = `${address!.isTls ? "https" : "http"}://${addressText(address!)}`;
  const given = ["cacert", "cert", "key", "user", "password"].filter((name) => textOf(values, name) !== undefined);
  const environment = { ...process.env };
  // A variable beside its flag would be refused.
  for (const name of ["endpoints", ...given]) delete environment[`ETCDCTL_${name.toUpperCase()}`];
  const flags = given.map((name) => `--${name}=${textOf(values, name)}`);
  if (values["insecure-skip-tls-verify"] === true) flags.push("--insecure-skip-tls-verify");
  const own = [process.argv[1]!, "ctl", `--endpoints=${endpoint}`, ...flags, "snapshot", "save", file];
  return run(process.execPath, own, environment);
}

function run(program: string, args: readonly string[], env: NodeJS.ProcessEnv): Promise<number | string> {
  return new Promise((resolve, reject) => {
    const child = spawn(program, args, { stdio: ["ignore", "inherit", "inherit"], env });
    child.on("error", reject);
    child.on("exit", (code, signal) => resolve(code ?? signal ?? 1));
  });
}

function refuse(reason: string, problems: readonly string[]): number {
  process.stderr.write(`quorate cluster roll: ${reason}\n${problems.map((each) => `  ${each}\n`).join("")}`);
  return 1;
}
