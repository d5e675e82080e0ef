/**
 * Changes the membership of a local cluster (`quorate cluster up`) for `cluster add`, `remove`, `replace` and `resize`.
 * change-executor.ts runs the steps. The running `cluster up` starts and stops the processes, and is the only writer of
 * `cluster.json` (member-slots.ts).
 */
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { clientFileIn } from "@quorate/client/client-file";
import { type Change, type MemberState, planOf } from "@quorate/health";
import { existsForThisUser } from "@quorate/host/system/file-lookup";
import { CommandError, UsageError } from "../command/errors.ts";
import { FlagValues } from "../command/flags.ts";
import { printLine } from "../command/lines.ts";
import { writeErr } from "../command/output.ts";
import {
  type ClusterConfig,
  clientUrl,
  hasData,
  MEMBERS_MAX,
  type MemberConfig,
  peerUrl,
  readClusterConfig,
} from "../connection/cluster-config.ts";
import { credentialsOf } from "../connection/connection-options.ts";
import { type ControlClient, connectToSupervisor, type Outcome } from "../connection/control-api.ts";
import { parseAddress } from "../connection/endpoint-client.ts";
import {
  DIRECTORY_DEFAULT,
  directoryFlag,
  directoryOf,
  ownCommand,
  shownDirectory,
} from "../connection/suggested-commands.ts";
import { ChangeExecutor, corruptIdsIn, type JoinStrategy, memberStatesIn } from "../membership/change-executor.ts";
import { lifetimeOf } from "../time/lifetime.ts";
import { freeSlot, listedAt, QUARANTINE_DIRECTORY, quarantinedPaths, slotsOf, withVacancy } from "./member-slots.ts";

export interface LocalChange {
  /** The names of the members that must be voters when the change is complete. */
  readonly comes: readonly string[];
  /**
   * The members to remove. If a member's name is also among the names to add, the new member takes over its name and
   * ports.
   */
  readonly goes: readonly MemberState[];
}

/** The state of a local cluster, from which a {@link LocalChange} is computed. */
export interface LocalView {
  readonly config: ClusterConfig;
  readonly memberStates: readonly MemberState[];
  /**
   * Resolves a member's name, ID or peer address to its name in `cluster.json`. Any other word is returned unchanged.
   */
  nameFor(word: string): string;
  /** Returns the member with this name, or undefined if the cluster has none. */
  memberStateOf(name: string): MemberState | undefined;
  /** True if the member has run before and is now unreachable, has lost its data directory, or has a CORRUPT alarm. */
  isLost(name: string): boolean;
}

/**
 * How long to wait for the `cluster up` process to update its member processes to match the cluster's member list. Long
 * enough for a leader election.
 */
const SETTLED_WITHIN_MS = 20_000;
const POLL_INTERVAL_MS = 200;

/** Reads `cluster.json` from the directory. Throws {@link CommandError} if it is missing or invalid. */
export function requireClusterConfig(directory: string): ClusterConfig {
  const config = readClusterConfig(directory);
  if (config !== null) return config;
  throw new CommandError(`there is no cluster in ${directory}; name its directory with --data-dir`);
}

/**
 * Connects to the `cluster up` that runs the directory's cluster. Rejects with {@link CommandError} if none is
 * running.
 */
export async function requireSupervisor(directory: string): Promise<ControlClient> {
  const control = await connectToSupervisor(directory);
  if (control === null) throw notRunning(directory);
  return control;
}

export function notRunning(directory: string): CommandError {
  const up = `${ownCommand()} cluster up${directoryFlag(directory)}`;
  return new CommandError(`the cluster in ${shownDirectory(directory)} is not running; start it with ${up}`);
}

/**
 * Returns the directory of the local cluster (the one that `quorate cluster up` runs), if the command might be meant
 * for that cluster. Returns null if there is no local cluster, if --client-file is given, or if the endpoints name
 * another cluster.
 */
export function localDirectoryOf(values: FlagValues): string | null {
  const directory = directoryOf(values);
  if (!existsForThisUser(join(directory, "cluster.json")) || values.optional("client-file") !== undefined) return null;
  const given = values.optional("endpoints") ?? (process.env.ETCDCTL_ENDPOINTS || undefined);
  if (given === undefined) return directory;
  return hasLocalEndpoint(given, requireClusterConfig(directory)) ? directory : null;
}

/** True if one of the comma-separated `endpoints` is a member of the local cluster. */
function hasLocalEndpoint(endpoints: string, config: ClusterConfig): boolean {
  const ports = endpoints
    .split(",")
    .map((each) => /^(?:http:\/\/)?(?:127\.0\.0\.1|localhost):(\d+)\/?$/.exec(each.trim())?.[1]);
  return slotsOf(config).some(({ clientPort }) => ports.includes(String(clientPort)));
}

/**
 * Resolves with true if `cluster remove` applies to the local cluster, the one that `quorate cluster up` runs.
 * Environment variables are ignored. Both of these conditions must hold:
 * - No flag names another cluster.
 * - The local cluster is running, is named by --data-dir, or has a member called `word`.
 *
 * Member names such as m1 are common. So a stopped local cluster or a mistyped --data-dir must not send the removal to
 * another cluster.
 *
 * Rejects with {@link CommandError} if --data-dir names neither a local cluster nor a member's data directory.
 */
export async function isLocalRemoval(values: FlagValues, word: string): Promise<boolean> {
  if (values.optional("data-dir") !== undefined) return isLocalClusterNamed(values);
  const directory = directoryOf(values);
  if (hasEndpointFlags(values) || !existsForThisUser(join(directory, "cluster.json"))) return false;
  if ((await connectToSupervisor(directory)) !== null) return true;
  return slotsOf(requireClusterConfig(directory)).some(({ name }) => name === word);
}

/**
 * True if --data-dir names a local cluster, and no flag names other endpoints. Throws {@link CommandError} if it names
 * neither a local cluster nor a member's data directory: the default endpoints could belong to any cluster.
 */
export function isLocalClusterNamed(values: FlagValues): boolean {
  if (values.optional("data-dir") === undefined || hasEndpointFlags(values)) return false;
  const directory = directoryOf(values);
  if (existsForThisUser(join(directory, "cluster.json"))) return true;
  if (existsForThisUser(join(directory, "member"))) return false;
  throw new CommandError(`there is no cluster in ${directory}, and no member's data that this user can read`);
}

function hasEndpointFlags(values: FlagValues): boolean {
  return ["endpoints", "client-file"].some((flag) => values.optional(flag) !== undefined);
}

/**
 * Warns if the environment names another cluster, and no flag has chosen the local one. Obeying the variables instead
 * would send a command for the local m1 to production's m1. QUORATE_CLIENT_FILE is not quoted: it may hold a private key.
 */
function warnOfIgnoredVariables(values: FlagValues, config: ClusterConfig): void {
  const isChosenByFlag = values.optional("data-dir") !== undefined || hasEndpointFlags(values);
  if (isChosenByFlag) return;

  const ignored: string[] = [];
  const endpoints = process.env.ETCDCTL_ENDPOINTS;
  if (endpoints && !hasLocalEndpoint(endpoints, config)) ignored.push("ETCDCTL_ENDPOINTS");
  if (clientFileIn() !== undefined) ignored.push("QUORATE_CLIENT_FILE");
  if (ignored.length === 0) return;

  writeErr(
    `Warning: this command goes to the local cluster in ./${DIRECTORY_DEFAULT}, and ignores ${ignored.join(" and ")}. ` +
      "Name the local cluster with --data-dir. For another, give remove, replace or resize --client-file or --endpoints.\n",
  );
}

/**
 * Prints the plan, asks for confirmation, and executes it. Resolves with the exit code. Rejects with
 * {@link UsageError} or {@link CommandError}.
 */
export async function changeLocalMembership(
  values: FlagValues,
  changeOf: (view: LocalView) => LocalChange,
): Promise<number> {
  const waitMs = lifetimeOf(values.withDefaults(FlagValues.of({ wait: "5m" })), "wait");
  const directory = directoryOf(values);
  const config = requireClusterConfig(directory);
  warnOfIgnoredVariables(values, config);

  const control = await requireSupervisor(directory);
  const addresses = config.members.map((member) => parseAddress(clientUrl(member), false));
  const executor = new ChangeExecutor({ addresses, areGiven: true, credentials: credentialsOf(values), local: null });
  const report = await executor.fetchStatus();
  const memberStates = memberStatesIn(report);
  const requested = changeOf(viewOf(config, directory, memberStates, corruptIdsIn(report)));
  const coming = await slotsFor(requested.comes, config, memberStates);
  const change = { toAdd: coming.map(peerUrl), toRemove: requested.goes.map(({ id }) => id) };
  rejectTooManyMembers(memberStates, change);

  const staying = memberStates.filter((memberState) => !requested.goes.includes(memberState));
  const joining = coming.filter((slot) => listedAt(staying, slot) === undefined);
  const leaving = config.members.filter((slot) => listedAt(staying, slot) === undefined && hasData(directory, slot));
  const remarks = [
    ...joining.map(
      ({ name, clientPort, peerPort }) => `${name} gets port ${clientPort} for clients and ${peerPort} for members.`,
    ),
    ...leaving.map(
      ({ name }) => `The data of ${name} is moved to ${shownDirectory(join(directory, QUARANTINE_DIRECTORY))}.`,
    ),
  ];
  const joinStrategy = { ...joinViaSupervisor(control, coming, joining), remarks };
  try {
    if (!(await executor.execute(change, report, joinStrategy, values, waitMs))) return 0;
  } catch (error) {
    // The membership change may have added a learner and then removed it again. So ask `cluster up` to update its
    // processes to match the member list. If that fails, `cluster up` does so at its next start.
    if (!values.isTrue("dry-run")) await control.settle().catch(() => null);
    throw error;
  }
  await untilSettled(control);
  for (const { name } of leaving) {
    const kept = quarantinedPaths(directory, name).at(-1);
    if (kept !== undefined)
      printLine(`The old data of ${name} is kept in ${shownDirectory(kept)}, until you delete it.`);
  }
  return 0;
}

function viewOf(
  config: ClusterConfig,
  directory: string,
  memberStates: readonly MemberState[],
  corruptIds: readonly string[],
): LocalView {
  const slots = slotsOf(config);
  const slotNamed = (name: string): MemberConfig | undefined => slots.find((each) => each.name === name);
  const memberStateOf = (name: string): MemberState | undefined => {
    const slot = slotNamed(name);
    // A member that was added and started by hand has no slot in `cluster.json`.
    return slot === undefined
      ? memberStates.find((each) => each.name === name || each.id === name)
      : listedAt(memberStates, slot);
  };
  const isNamed = (slot: MemberConfig, word: string): boolean =>
    [listedAt(memberStates, slot)?.id, peerUrl(slot), peerUrl(slot).replace("http://", "")].includes(word);
  return {
    config,
    memberStates,
    memberStateOf,
    nameFor: (word) => (slotNamed(word) ?? slots.find((slot) => isNamed(slot, word)))?.name ?? word,
    isLost: (name) => {
      const [memberState, slot] = [memberStateOf(name), slotNamed(name)];
      if (memberState === undefined || (memberState.isLearner && memberState.name === "")) return false;
      return (
        !memberState.isReachable ||
        corruptIds.includes(memberState.id) ||
        (slot !== undefined && !hasData(directory, slot))
      );
    },
  };
}

/**
 * Returns a slot (name and ports) for each name, allocating ports for new members. Rejects with {@link UsageError} for
 * an invalid name.
 */
async function slotsFor(
  names: readonly string[],
  config: ClusterConfig,
  memberStates: readonly MemberState[],
): Promise<MemberConfig[]> {
  const slots: MemberConfig[] = [];
  let planned = config;
  for (const name of names) {
    const known = slotsOf(config).find((each) => each.name === name);
    if (known !== undefined && (config.members.includes(known) || listedAt(memberStates, known) !== undefined)) {
      slots.push(known);
      continue;
    }
    if (!/^[a-z][\w-]{0,31}$/i.test(name)) {
      throw new UsageError(
        `${JSON.stringify(name)} is no member, and no name for one: "cluster add" and "cluster remove" take names such as m4 for ` +
          "the cluster on this machine, a letter and up to 31 letters, digits, - and _",
      );
    }
    // A member's name is also the name of its data directory, and some file systems are case-insensitive.
    const taken = [
      QUARANTINE_DIRECTORY,
      ...planned.members.map((each) => each.name),
      ...slots.map((each) => each.name),
      ...memberStates.map((each) => each.name),
    ];
    if (taken.some((each) => each.toLowerCase() === name.toLowerCase()))
      throw new UsageError(`the name ${name} is taken`);
    const slot = await freeSlot(planned, name);
    planned = withVacancy(planned, slot);
    slots.push(slot);
  }
  return slots;
}

function rejectTooManyMembers(memberStates: readonly MemberState[], change: Change): void {
  let count = memberStates.length;
  for (const { step } of planOf(memberStates, change).steps) {
    count += Number(step.kind === "add") - Number(step.kind === "remove");
    if (step.kind === "add" && count > MEMBERS_MAX) {
      throw new CommandError(`that makes ${count} members, and a cluster has at most ${MEMBERS_MAX}: remove one first`);
    }
  }
}

function joinViaSupervisor(
  control: ControlClient,
  coming: readonly MemberConfig[],
  joining: readonly MemberConfig[],
): JoinStrategy {
  const started = new Set<string>();
  return {
    usesJoinTokens: false,
    expect: async () => {
      for (const slot of joining) throwIfFailed(await control.reserve(slot));
    },
    start: async (url) => {
      const { name } = coming.find((slot) => peerUrl(slot) === url)!;
      throwIfFailed(await control.admit(name));
      started.add(name);
    },
    follow: async () => {
      for (const outcome of await untilSettled(control)) if (started.has(outcome.name)) throwIfFailed(outcome);
    },
  };
}

/**
 * Asks `cluster up` to update its processes to match the member list. Resolves with one outcome per member, which says
 * whether that member is running. Retries for up to SETTLED_WITHIN_MS, and then rejects with {@link CommandError}.
 */
async function untilSettled(control: ControlClient): Promise<readonly Outcome[]> {
  const deadlineMs = performance.now() + SETTLED_WITHIN_MS;
  for (; performance.now() < deadlineMs; await sleep(POLL_INTERVAL_MS)) {
    const outcomes = await control.settle();
    if (outcomes !== null) return outcomes;
  }
  throw new CommandError(`no member serves: "${ownCommand()} cluster status" tells why; then call this again`);
}

function throwIfFailed({ name, isDone, text }: Outcome): void {
  if (!isDone) throw new CommandError(`${name} ${text}`);
}
