/** `quorate cluster start`, `stop` and `add`, which manage the members of a running `quorate cluster up`. */

import { hasMajority, quorumText, type VoterState, witnessViewOf } from "@quorate/health";
import type { CachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import { membersAt } from "@quorate/local-cluster/member-probes";
import type { Definition } from "../../command/command.ts";
import { confirmPlan, DRY_RUN_FLAG, YES_FLAG } from "../../command/confirmation.ts";
import { CommandError, UsageError } from "../../command/errors.ts";
import type { Flag, FlagValues } from "../../command/flags.ts";
import { printLine } from "../../command/lines.ts";
import { localMemberList } from "../../connection/cached-members.ts";
import { type ClusterConfig, peerUrl } from "../../connection/cluster-config.ts";
import { LOGIN_FLAGS } from "../../connection/connection-options.ts";
import type { Outcome } from "../../connection/control-api.ts";
import { DIRECTORY_DEFAULT, directoryOf, ownCommand, shownDirectory } from "../../connection/suggested-commands.ts";
import { localAddChange, noMember } from "../../local-cluster/member-arguments.ts";
import {
  changeLocalMembership,
  requireClusterConfig,
  requireSupervisor,
} from "../../local-cluster/membership-change.ts";

const START_FLAGS: readonly Flag[] = [
  {
    name: "data-dir",
    type: "string",
    placeholder: `./${DIRECTORY_DEFAULT}`,
    help: "The cluster's directory; the same as for quorate cluster up.",
  },
];

const STOP_FLAGS: readonly Flag[] = [DRY_RUN_FLAG, YES_FLAG, ...START_FLAGS];

export const START_COMMAND: Definition = {
  description: `quorate cluster start [NAME...] [flags]
    Restart members that have exited in a running cluster of quorate cluster up. Without names: all that have exited.`,
  flags: START_FLAGS,
  epilog: "Exit codes: 0 these members are ready; 1 one is not; 2 invalid arguments.",
  run: start,
};

export const STOP_COMMAND: Definition = {
  description: `quorate cluster stop [NAME...] [flags]
    Stop members of a cluster of quorate cluster up, until quorate cluster start brings them back. Without names: the whole
    cluster. It asks for confirmation only if the remaining members would lose the quorum.`,
  flags: STOP_FLAGS,
  epilog: "Exit codes: 0 these members have stopped; 1 one has not; 2 invalid arguments.",
  run: stop,
};

export const ADD_COMMAND: Definition = {
  description: `quorate cluster add [NAME] [flags]
    Add a member to a cluster of quorate cluster up, which is still running. It joins as a learner, and is promoted when
    it has caught up. Without a name: the next of m1, m2, ... After Ctrl-C, call it again.
    For any other cluster, use quorate cluster resize or quorate cluster invite.`,
  flags: [
    { name: "wait", type: "string", placeholder: "5m", help: "How long the new member may take to catch up." },
    ...STOP_FLAGS,
    ...LOGIN_FLAGS,
  ],
  epilog: "Exit codes: 0 the member votes; 1 it does not, and it says what was done; 2 invalid arguments.",
  run: add,
};

async function start(values: FlagValues, names: readonly string[]): Promise<number> {
  const directory = directoryOf(values);
  rejectUnknownNames(names, requireClusterConfig(directory));
  const control = await requireSupervisor(directory);
  const asked = names.length > 0 ? names : await control.exitedMembers();
  if (asked.length > 0) return printOutcomes(await control.restartMembers(asked));
  printLine("all members run already");
  return 0;
}

async function stop(values: FlagValues, names: readonly string[]): Promise<number> {
  const directory = directoryOf(values);
  const config = requireClusterConfig(directory);
  rejectUnknownNames(names, config);
  const control = await requireSupervisor(directory);
  if (names.length > 0) {
    const probed = await probeMembers(config, await control.exitedMembers());
    const before = await withWitnessViews(probed, localMemberList(directory, config.members));
    const after = before.map((each) => ({ ...each, isReachable: each.isReachable && !names.includes(each.name) }));
    const stops = hasMajority(after) ? "" : ": nothing can be written";
    printLine(`stop ${[...new Set(names)].join(", ")}: after this step ${quorumText(after)}${stops}`);
    const costsMajority = hasMajority(before) && !hasMajority(after) && after.some(({ isReachable }) => isReachable);
    if (costsMajority) await confirmPlan(values);
  } else if (values.isTrue("dry-run")) {
    printLine(`stop all members: the cluster shuts down, and its data stays in ${shownDirectory(directory)}`);
  }
  return values.isTrue("dry-run") ? 0 : printOutcomes(await control.stopMembers(names));
}

async function add(values: FlagValues, names: readonly string[]): Promise<number> {
  if (names.length > 1) throw new UsageError("name one member, or none");
  await requireLocalCluster(directoryOf(values));
  return changeLocalMembership(values, (view) => localAddChange(view, names[0]));
}

/**
 * Rejects with {@link CommandError} unless `cluster up` is running in `directory`. The error message says which
 * commands to use instead for any other kind of cluster.
 */
async function requireLocalCluster(directory: string): Promise<void> {
  try {
    requireClusterConfig(directory);
    await requireSupervisor(directory);
  } catch (error) {
    if (!(error instanceof CommandError)) throw error;
    const lines = [
      error.message,
      '"cluster add" is only for a cluster of "cluster up". To add a member to any other cluster, on the machine of a voter:',
      `  ${ownCommand()} cluster resize ADDRESS...  (name all current members and the new one)`,
      `  ${ownCommand()} cluster invite  (creates a join token, if the cluster was started with --address)`,
    ];
    throw new CommandError(lines, { cause: error });
  }
}

interface MemberLiveness extends VoterState {
  /** The member's name in `cluster.json`; "" for a member that was added by hand. */
  readonly name: string;
}

/** Checks which members are reachable. Uses the peer ports, which need neither a password nor a quorum. */
async function probeMembers({ members }: ClusterConfig, ended: readonly string[]): Promise<MemberLiveness[]> {
  const lists = await Promise.all(members.map((each) => (ended.includes(each.name) ? null : membersAt(peerUrl(each)))));
  const listed = lists.find((list) => list !== null);
  if (listed === undefined)
    return members.map(({ name, isLearner = false }) => ({ name, isLearner, isReachable: false }));
  return Promise.all(
    listed.map(async ({ peerUrls, isLearner }) => {
      const at = members.findIndex((each) => peerUrls.includes(peerUrl(each)));
      const list = at < 0 ? await membersAt(peerUrls[0]!) : lists[at];
      return { name: members[at]?.name ?? "", isLearner, isReachable: list !== null };
    }),
  );
}

async function withWitnessViews(members: MemberLiveness[], list?: CachedMemberList): Promise<MemberLiveness[]> {
  if (list?.witness === undefined) return members;
  const reported = await (await import("@quorate/host/recovery/recovery-target")).reportsAtPeerPorts(list, null);
  return members.map((member) => {
    const report = reported.find(({ name }) => name === member.name)?.report ?? null;
    return { ...member, witness: witnessViewOf({ report }, reported) };
  });
}

function rejectUnknownNames(names: readonly string[], config: ClusterConfig): void {
  const known = [...config.members, ...(config.observers ?? [])];
  const unknown = names.find((name) => !known.some((each) => each.name === name));
  if (unknown !== undefined) throw noMember(unknown, config);
}

function printOutcomes(outcomes: readonly Outcome[]): number {
  for (const { name, text } of outcomes) printLine(`${name} ${text}`);
  return outcomes.every(({ isDone }) => isDone) ? 0 : 1;
}
