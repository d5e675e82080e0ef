/**
 * `quorate cluster roll`: a rolling restart or rolling upgrade. The operator supplies a shell command, which is run for
 * one member at a time:
 *
 *   healthy? ─▶ plan, confirm ─▶ snapshot ─▶ ┌ run the command for a follower ─▶ wait until healthy ┐ ─▶ the same for the leader
 *                                            └─────────────────── next follower ◀───────────────────┘
 *
 * Members that are down are restarted first. That costs no availability, and makes it possible to roll back after a
 * failed upgrade. If a member does not come back, no further member is restarted. The --undo command is then run for
 * the members that were already restarted. Running `cluster roll` again starts from the beginning.
 */
import { spawn } from "node:child_process";
import { setTimeout as sleep } from "node:timers/promises";
import {
  type FindingKind,
  hasMajority,
  isObserverMember,
  leaderOf,
  nameOf,
  quorumText,
  witnessFindings,
} from "@quorate/health";
import type { Definition } from "../../command/command.ts";
import { confirmPlan, DRY_RUN_FLAG, YES_FLAG } from "../../command/confirmation.ts";
import { CommandError, UsageError } from "../../command/errors.ts";
import { FlagValues } from "../../command/flags.ts";
import { printLine, stepLines } from "../../command/lines.ts";
import {
  CONNECTION_FLAGS,
  type ConnectionOptions,
  resolveConnection,
  STATUS_TIMEOUTS,
} from "../../connection/connection-options.ts";
import { addressText, Endpoint, isTimeout, parseAddress } from "../../connection/endpoint-client.ts";
import { shellQuote } from "../../connection/suggested-commands.ts";
import { memberStatesIn } from "../../membership/change-executor.ts";
import { hostOf } from "../../membership/member-arguments.ts";
import { type CollectedStatus, collectStatus, diagnoseStatus, statusOf } from "../../status/status-collector.ts";
import type { MemberStatus, StatusReport } from "../../status/status-report.ts";
import { lifetimeOf } from "../../time/lifetime.ts";

export const ROLL_COMMAND: Definition = {
  description: `quorate cluster roll --run 'ssh {host} systemctl restart quorate' [flags]
    Rolling restart or rolling upgrade: restart all members one at a time, the leader last. Each restart waits until the others are healthy.`,
  flags: [
    {
      name: "run",
      type: "string",
      placeholder: "COMMAND",
      help: "The shell command that restarts one member and then exits. {host}, {name} and {id} are replaced by the member's values.",
    },
    {
      name: "undo",
      type: "string",
      placeholder: "COMMAND",
      help: "The shell command that rolls back --run for one member. It is run if a member does not come back.",
    },
    { name: "wait", type: "string", placeholder: "5m", help: "How long a member may take to come back." },
    DRY_RUN_FLAG,
    YES_FLAG,
    { name: "no-snapshot", type: "bool", help: "Do not save a snapshot first." },
    ...CONNECTION_FLAGS,
  ],
  epilog:
    "Exit codes: 0 all members were restarted and are healthy; 1 the cluster is not healthy, and no further member was touched; 2 invalid arguments.",
  operandPlace: "nowhere",
  run,
};

const POLL_INTERVAL_MS = 1_000;
/**
 * The number of consecutive healthy status polls required after a restart, because a member may crash shortly after it
 * starts.
 */
const HEALTHY_POLLS_REQUIRED = 3;
/**
 * The kinds of health check findings (problems that `cluster status` reports) that make a restart unsafe. Other
 * problems, such as those with certificates, memory or backups, do not block a restart. A restart may even fix them.
 */
export const BLOCKING_FINDINGS: readonly FindingKind[] = [
  "alarm",
  "behind",
  "cut-off",
  "database-damaged",
  "different-data",
  "disagreement",
  "disk-hangs",
  "faulty-link",
  "files-gone",
  "foreign-endpoint",
  "impaired",
  "membership-differs",
  "no-answer",
  "no-leader",
  "no-margin",
  "no-quorum",
  "not-admitted",
  "slow",
  "slow-cluster",
  "unreachable",
  "witness-engaged",
  "witness-rejects",
];

async function run(values: FlagValues): Promise<number> {
  const template = values.optional("run");
  if (template === undefined)
    throw new UsageError("--run says how to restart a member: 'ssh {host} systemctl restart quorate'");
  const waitMs = lifetimeOf(values.withDefaults(FlagValues.of({ wait: "5m" })), "wait");
  const given = await resolveConnection(values);
  const seen = await fetchStatus(given);
  const { report } = seen;
  const problems = problemsOf(seen, report?.members ?? [], BLOCKING_FINDINGS);
  if (report === null || problems.length > 0)
    throw failureWith("nothing was restarted, because the cluster is not healthy", problems);
  const snapshot = values.isTrue("no-snapshot") ? null : snapshotName(new Date());
  printLine(planLines(report, template, snapshot));
  if (!(await confirmPlan(values))) return 0;
  if (snapshot !== null && (await saveSnapshot(snapshot, given, seen, values)) !== 0) {
    throw new CommandError("nothing was restarted, because the snapshot failed; --no-snapshot goes without");
  }

  // Also use the members' advertised endpoints, because the member at the user's endpoint is down during its own
  // restart, and perhaps for longer.
  const advertised = report.members
    .flatMap(({ clientUrls }) => clientUrls.slice(0, 1))
    .map((url) => parseAddress(url, false));
  const others = advertised.filter((each) =>
    given.addresses.every((known) => addressText(known) !== addressText(each)),
  );
  const observers = report.members.filter(isObserverMember);
  const blocking = BLOCKING_FINDINGS.concat(isWitnessFailing(report) ? [] : "witness-unavailable");
  const rolling = { connection: { ...given, addresses: [...given.addresses, ...others] }, waitMs, observers, blocking };
  const touched: MemberStatus[] = [];
  const failure = await roll(rolledIn(report), template, rolling, touched);
  if (failure === null) return 0;
  const undo = values.optional("undo");
  if (undo === undefined || touched.length === 0) throw failure;
  printLine(["", ...failure.lines, "Rolling back."]);
  throw (
    (await roll(touched.reverse(), undo, rolling, null)) ??
    new CommandError("a member did not come back, so the change was rolled back")
  );
}

interface Rolling {
  readonly connection: ConnectionOptions;
  readonly waitMs: number;
  /**
   * The learners that were acting as observers when the rolling restart began. They may be down at any time without
   * blocking the restart.
   */
  readonly observers: readonly MemberStatus[];
  /** The kinds of finding that block the next restart. */
  readonly blocking: readonly FindingKind[];
}

/**
 * A witness that fails from the start does not block the restarts, which may be what gives the members new credentials.
 * The plan then shows when writes stop.
 */
function isWitnessFailing({ members }: StatusReport): boolean {
  return witnessFindings(members).some(({ kind }) => kind === "witness-unavailable");
}

/** Returns the members to restart. Observers are excluded, even if the member list has them as learners. */
function rolledIn({ members }: StatusReport): MemberStatus[] {
  return members.filter((member) => !isObserverMember(member));
}

/**
 * Restarts the members one at a time. Resolves with the failure that stopped the rolling restart, or with null. Each
 * member is added to `touched` before its restart command runs; `touched` is null during a rollback.
 */
async function roll(
  members: readonly MemberStatus[],
  template: string,
  { connection, waitMs, observers, blocking }: Rolling,
  touched: MemberStatus[] | null,
): Promise<CommandError | null> {
  let left = members;
  // Fetch the status again: the leader and the unreachable members may have changed since the plan was printed.
  for (let seen = await fetchStatus(connection); left.length > 0;) {
    const [member, ...rest] = rollOrder(left, seen.report) as [MemberStatus, ...MemberStatus[]];
    // If no endpoint responds, only the first member of a rollback is treated as down, which skips the health check.
    // That member is the one whose restart failed.
    const isDown =
      seen.report === null
        ? touched === null && left === members
        : seen.report.members.some(({ id, kind }) => id === member.id && kind === "silent");
    const before = isDown ? [] : problemsOf(seen, observers, blocking);
    if (before.length > 0)
      return failureWith(`the cluster is not healthy before the restart of ${nameOf(member)}`, before);
    left = rest;
    touched?.push(member);
    const command = commandFor(template, member);
    printLine(["", `${nameOf(member)}: ${command}`]);
    const address = isDown
      ? undefined
      : connection.addresses.find((each) => addressText(each) === answeringAt(member, seen));
    const probe =
      address === undefined ? null : new Endpoint(address, connection.credentials, STATUS_TIMEOUTS.timeoutMs);
    const problem = await restart(command, probe, waitMs).finally(() => probe?.close());
    if (problem !== null) {
      return failureWith(
        `${problem} ${nameOf(member)}; no further member was touched`,
        adviceOn(member, await fetchStatus(connection)),
      );
    }
    seen = await untilHealthy(connection, [...left, ...observers], blocking, waitMs);
    const after = problemsOf(seen, [...left, ...observers], blocking);
    if (after.length > 0) {
      const reason = `the cluster is not healthy after the restart of ${nameOf(member)}; no further member was touched`;
      return failureWith(reason, [...after, ...adviceOn(member, seen)]);
    }
    printLine(`${nameOf(member)} is back`);
  }
  return null;
}

/**
 * Runs a member's restart command, and waits until the member has gone down. `probe` is a connection to the member,
 * which breaks when the member goes down. The wait is needed because the command might be wrong, or might exit long
 * before it takes effect. Resolves with null on success, or else with the start of an error message.
 */
async function restart(command: string, probe: Endpoint | null, waitMs: number): Promise<string | null> {
  // A member that is merely slow keeps its connection, and must not be taken for restarted.
  const isSameProcess = async (): Promise<boolean> =>
    probe !== null && (await statusOf(probe).then(() => true, isTimeout)) && probe.connectionCount === 1;
  await isSameProcess();
  const code = await exitCodeOf("sh", ["-c", command], process.env);
  if (code !== 0) return `the command exited with ${code} for`;
  const deadlineMs = performance.now() + waitMs;
  for (let isFirst = true; await isSameProcess(); isFirst = false) {
    if (performance.now() >= deadlineMs) return "the command has not restarted";
    if (isFirst) printLine("... wait until it goes down");
    await sleep(POLL_INTERVAL_MS);
  }
  return null;
}

/** Returns advice for a member that is still down after its restart command; empty if the member responds. */
function adviceOn(member: MemberStatus, { report }: CollectedStatus): string[] {
  if (report?.members.some(({ id, kind }) => id === member.id && kind !== "silent")) return [];
  return [
    `The log of ${nameOf(member)} says why it is not back. If it is converting its data, let it finish, and give --wait more time.`,
  ];
}

function answeringAt({ id }: MemberStatus, { report }: CollectedStatus): string | undefined {
  return report?.members.find((each) => each.id === id)?.endpoint;
}

/**
 * Orders the members for restart: unreachable ones first, and the leader last, because each leader change briefly
 * blocks writes.
 */
export function rollOrder<Member extends Pick<MemberStatus, "id">>(
  members: readonly Member[],
  report: StatusReport | null,
): Member[] {
  const rankOf = ({ id }: Member): number => {
    if (report?.members.find((each) => each.id === id)?.kind === "silent") return 0;
    return report !== null && leaderOf(report)?.id === id ? 2 : 1;
  };
  return [...members].sort((a, b) => rankOf(a) - rankOf(b));
}

/** Substitutes {host}, {name} and {id} in the template. Each value is shell-quoted, so it stays a single word. */
export function commandFor(template: string, member: Pick<MemberStatus, "id" | "name" | "peerUrls">): string {
  const values: Readonly<Record<string, string>> = {
    host: hostOf(member.peerUrls[0]!),
    name: member.name,
    id: member.id,
  };
  return template.replaceAll(/\{(host|name|id)\}/g, (_, key: string) => shellQuote(values[key]!));
}

function fetchStatus({ addresses, credentials }: ConnectionOptions): Promise<CollectedStatus> {
  return collectStatus({ addresses, credentials, ...STATUS_TIMEOUTS });
}

/**
 * Returns the titles of the health problems that block a restart. The members in `excused` are allowed to be down: they
 * are observers, or have not been restarted yet.
 */
function problemsOf(
  seen: CollectedStatus,
  excused: readonly MemberStatus[],
  blocking: readonly FindingKind[],
): string[] {
  const down = seen.report?.members.filter(({ kind }) => kind === "silent") ?? [];
  const isExcused = down.every(({ id }) => excused.some((each) => each.id === id));
  // The witness cannot be released before the voters that are down have been restarted.
  const mayBeEngaged = isExcused && down.some(({ isLearner }) => !isLearner);
  return diagnoseStatus(seen, Date.now())
    .findings.filter(
      ({ severity, kind, isAboutObserver }) => severity !== "note" && !isAboutObserver && blocking.includes(kind),
    )
    .filter(({ kind }) => !(kind === "unreachable" && isExcused) && !(kind === "witness-engaged" && mayBeEngaged))
    .map(({ title }) => title);
}

/** Polls until the cluster is healthy or `waitMs` has passed, and resolves with the last status. */
async function untilHealthy(
  connection: ConnectionOptions,
  excused: readonly MemberStatus[],
  blocking: readonly FindingKind[],
  waitMs: number,
): Promise<CollectedStatus> {
  const deadlineMs = performance.now() + waitMs;
  for (let healthyCount = 0; ;) {
    await sleep(POLL_INTERVAL_MS);
    const seen = await fetchStatus(connection);
    healthyCount = problemsOf(seen, excused, blocking).length === 0 ? healthyCount + 1 : 0;
    if (healthyCount === HEALTHY_POLLS_REQUIRED || (healthyCount === 0 && performance.now() > deadlineMs)) return seen;
  }
}

function planLines(report: StatusReport, template: string, snapshot: string | null): string[] {
  const memberStates = memberStatesIn(report);
  const order = rollOrder(rolledIn(report), report);
  const steps = order.map((member, i) => {
    // Predict which members are up while this member restarts: the members earlier in the restart order are up again by
    // then.
    const during = memberStates.map((memberState) => {
      const at = order.findIndex(({ id }) => id === memberState.id);
      // Each later step waits until the witness is released.
      const view = memberState.witness;
      const witness =
        i === 0 ? view : view && { problem: isWitnessFailing(report) ? view.problem : null, isEngaged: false };
      return { ...memberState, witness, isReachable: at < i || (at > i && memberState.isReachable) };
    });
    const stops = hasMajority(during) ? "" : ": nothing can be written for that time";
    return `${nameOf(member)}: ${commandFor(template, member)}; meanwhile ${quorumText(during)}${stops}`;
  });
  const before = snapshot === null ? [] : [`  first a snapshot: ${snapshot}`];
  return [...before, ...stepLines(steps), "Each step waits until all members are healthy again."];
}

function snapshotName(now: Date): string {
  return `before-roll-${now.toISOString().slice(0, 19).replaceAll(/[:-]/g, "")}.db`;
}

function saveSnapshot(
  file: string,
  { addresses }: ConnectionOptions,
  { unreachable: silent }: CollectedStatus,
  values: FlagValues,
): Promise<number | string> {
  const address = addresses.find((each) => silent.every(({ endpoint }) => endpoint !== addressText(each)));
  const endpoint = `${address!.isTls ? "https" : "http"}://${addressText(address!)}`;
  const given = ["client-file", "cacert", "cert", "key", "user", "password"].filter(
    (name) => values.optional(name) !== undefined,
  );
  const environment = { ...process.env };
  // `quorate ctl` rejects a flag whose environment variable is also set.
  for (const name of ["endpoints", ...given]) delete environment[`ETCDCTL_${name.toUpperCase()}`];
  const flags = given.map((name) => `--${name}=${values.optional(name)}`);
  if (values.isTrue("insecure-skip-tls-verify")) flags.push("--insecure-skip-tls-verify");
  const own = [process.argv[1]!, "ctl", `--endpoints=${endpoint}`, ...flags, "snapshot", "save", file];
  return exitCodeOf(process.execPath, own, environment);
}

function exitCodeOf(program: string, args: readonly string[], env: NodeJS.ProcessEnv): Promise<number | string> {
  return new Promise((resolve, reject) => {
    const child = spawn(program, args, { stdio: ["ignore", "inherit", "inherit"], env });
    child.on("error", reject);
    child.on("exit", (code, signal) => resolve(code ?? signal ?? 1));
  });
}

function failureWith(reason: string, problems: readonly string[]): CommandError {
  return new CommandError([reason, ...problems.map((each) => `  ${each}`)]);
}
