/**
 * `quorate cluster rejoin`: resolves a split brain, on the machine that has formed a separate one-member cluster. The
 * command only writes a request; the member's process performs the switch.
 */

import { setTimeout as sleep } from "node:timers/promises";
import { directoryWithCa, directoryWithData } from "@quorate/host/pki/local-ca";
import type { CachedMemberList } from "@quorate/host/recovery/recovery-target";
import { switchProblem, switchRequestIn } from "@quorate/lifecycle/join/cluster-switch";
import { idText } from "@quorate/membership";
import type { Definition } from "../../command/command.ts";
import { confirmPlan, DRY_RUN_FLAG, YES_FLAG } from "../../command/confirmation.ts";
import { CommandError, throwAsFailure, UsageError } from "../../command/errors.ts";
import type { Flag, FlagValues } from "../../command/flags.ts";
import { printLine, stepLines } from "../../command/lines.ts";
import { connectionFlagsWith, givenDirectory, resolveConnection } from "../../connection/connection-options.ts";
import { announce, kubeadmMemberToRecover } from "../../connection/kubeadm/kubeadm-member.ts";
import { DATA_DIR_FLAG } from "../../connection/member-on-this-host.ts";
import { ownCommand } from "../../connection/suggested-commands.ts";
import { ChangeExecutor, memberStatesIn } from "../../membership/change-executor.ts";
import { replaceChange } from "../../membership/member-arguments.ts";
import { untilServing } from "../../recovery/recovery-context.ts";
import type { StatusReport } from "../../status/status-report.ts";

const REJOIN_FLAGS: readonly Flag[] = [
  DRY_RUN_FLAG,
  YES_FLAG,
  DATA_DIR_FLAG,
  ...connectionFlagsWith({
    placeholder: "URLS",
    help: "With etcd's flags: client URLs of the other cluster, separated by commas.",
  }),
];

export const REJOIN_COMMAND: Definition = {
  description: `quorate cluster rejoin TOKEN|PEER-URLS|--endpoints=URLS [flags]
    Resolve a split brain. The member on this machine, which has to be the only one of its cluster, quarantines its data and joins the other
    cluster. It may be running, and keeps its flags. The other cluster admits it in place of its old member by one of these:

      TOKEN        a join token, which "quorate cluster replace" prints on the other cluster
      PEER-URLS    the join secret that both have; with etcd's flags, a "quorate cluster replace" that waits there
      --endpoints  with etcd's flags: your credentials for the other cluster, with which this command replaces the member`,
  flags: REJOIN_FLAGS,
  epilog:
    "Exit codes: 0 the member has left its cluster, or will at its next start; 1 it has not; 2 invalid arguments.",
  run,
};

const POLL_INTERVAL_MS = 100;
/**
 * How long to wait for the member to pick up the rejoin request. The member polls for such a request twice a second.
 */
const TAKEN_WITHIN_MS = 30_000;
const DONE_WITHIN_MS = 300_000;
const CAUGHT_UP_WITHIN_MS = 3_600_000;

async function run(values: FlagValues, names: readonly string[]): Promise<number> {
  if ((names.length === 0) === !values.isSet("endpoints"))
    throw new UsageError(
      'give a join token, peer URLs or --endpoints, as "cluster status" or "cluster replace" has printed',
    );
  await rejoin(names.length === 0 ? null : names.join(), values).catch(throwAsFailure);
  return 0;
}

/**
 * Makes this machine's member rejoin its original cluster. `text` is the join token or the peer URLs; null if
 * --endpoints is given.
 */
async function rejoin(text: string | null, values: FlagValues): Promise<void> {
  const request = text === null ? { peerUrls: [] } : requestIn(text);
  // Imported lazily: this module loads much of the server, and shell completion imports this file.
  const { readCachedMemberList, switchOutcomeIn } = await import("@quorate/host/recovery/recovery-target");
  const directory = givenDirectory(values) ?? directoryWithData(process.cwd()) ?? (await kubeadmDirectory());
  const cachedMembers = directory === undefined ? null : readCachedMemberList(directory);
  if (directory === undefined || cachedMembers === null) {
    const location = directory === undefined ? "here" : `in ${directory}`;
    throw new CommandError(
      `no member was found ${location}: run this as the member's user, and name its directory with --data-dir`,
    );
  }
  if (cachedMembers.members.length > 1 && switchOutcomeIn(directory)?.isDone === true) {
    throw new CommandError(
      `the member of ${directory} has already rejoined: "${ownCommand()} cluster status" on a voter's machine names what is left to do`,
    );
  }
  // Reject an impossible request early. The member's process repeats this check, because only that process knows
  // whether it was started with --join-secret.
  const problem = switchProblem(cachedMembers, request, directoryWithCa(directory, "") !== null, text !== null);
  if (problem !== null) throw new CommandError(`the member of ${directory} stays, because ${problem}`);
  const steps = [
    `Shut down the cluster of ${directory}, and quarantine its data. Nothing is deleted.`,
    "Join the other cluster, and get its data.",
  ];
  if (text === null) return replaceAndSwitch(directory, cachedMembers, steps, values);
  printLine(stepLines(steps));
  if (await confirmPlan(values)) await switchMember(directory, text);
}

/**
 * Moves this machine's member to the cluster at --endpoints. That cluster still lists an unreachable member at this
 * machine's peer URL, so this function runs `cluster replace` for it. Once the cluster has added a learner at that URL,
 * this machine's member is told to switch over and become that learner.
 */
async function replaceAndSwitch(
  directory: string,
  own: CachedMemberList,
  steps: readonly string[],
  values: FlagValues,
): Promise<void> {
  const executor = new ChangeExecutor(await resolveConnection(values));
  const report = await executor.fetchStatus();
  if (report.clusterId === idText(own.clusterId)) throw new CommandError("--endpoints names this member's own cluster");
  const ownUrls = own.members.flatMap(({ peerUrls }) => peerUrls);
  const memberStates = memberStatesIn(report);
  const memberState = memberStates.find(({ peerUrls }) => ownUrls.includes(peerUrls[0]!));
  // The cluster at --endpoints must have an unreachable member with this machine's peer URL. Otherwise it could be an
  // unrelated cluster, or a cluster whose members use the same URLs on other machines.
  if (memberState === undefined)
    throw new CommandError(`nothing was changed: that cluster has no member at ${ownUrls.join()}`);
  if (memberState.isReachable)
    throw new CommandError(`nothing was changed: that cluster's member at ${memberState.peerUrls[0]} runs`);
  const start = async (peerUrl: string, { members }: StatusReport): Promise<void> => {
    if (!ownUrls.includes(peerUrl)) return;
    const voters = members.filter(({ id, isLearner }) => !isLearner && id !== memberState.id);
    await switchMember(directory, voters.flatMap(({ peerUrls }) => peerUrls).join());
  };
  const joinStrategy = {
    usesJoinTokens: false,
    remarks: ["Before the learner starts:", ...steps.map((each) => `  ${each}`)],
    start,
  };
  await executor.execute(
    replaceChange(memberStates, memberState.id, undefined, []),
    report,
    joinStrategy,
    values,
    CAUGHT_UP_WITHIN_MS,
  );
}

async function switchMember(directory: string, text: string): Promise<void> {
  const { isRunningIn, requestSwitch, switchOutcomeIn, withdrawSwitch } = await import(
    "@quorate/host/recovery/recovery-target"
  );
  const isRunning = await isRunningIn(directory);
  requestSwitch(directory, text);
  if (!isRunning) {
    return printLine(
      "The member does not run. Start it as usual: it joins the other cluster then, and logs where its data is quarantined.",
    );
  }
  for (const sinceMs = performance.now(); ; await sleep(POLL_INTERVAL_MS)) {
    const outcome = switchOutcomeIn(directory);
    if (outcome?.isDone === false) throw new CommandError(`nothing was changed here: ${outcome.text}`);
    if (outcome !== null) {
      // The advised merge asks this member.
      await untilServing(directory);
      printLine(outcome.text.replace(": quorate cluster ", `: ${ownCommand()} cluster `));
      return printLine("Done: the split has ended, and this member catches up with the other cluster.");
    }
    const waitedMs = performance.now() - sinceMs;
    if (waitedMs > TAKEN_WITHIN_MS && withdrawSwitch(directory)) {
      throw new CommandError("nothing was changed here: the member has not taken the request");
    }
    if (waitedMs > DONE_WITHIN_MS)
      throw new CommandError("the member has taken the request and has not finished: see its log");
  }
}

function requestIn(text: string): ReturnType<typeof switchRequestIn> {
  try {
    return switchRequestIn(text);
  } catch (error) {
    throw new UsageError(`that is neither a list of peer URLs nor a join token: ${(error as Error).message}`, {
      cause: error,
    });
  }
}

async function kubeadmDirectory(): Promise<string | undefined> {
  const member = await kubeadmMemberToRecover({ given: undefined, found: undefined });
  if (member !== null) announce(member, ["data directory"]);
  return member?.dataDirectory;
}
