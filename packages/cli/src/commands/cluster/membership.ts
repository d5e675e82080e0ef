/**
 * `quorate cluster replace`, `resize` and `remove`: parse the requested membership change, and print the commands to
 * run on new machines. change-executor.ts runs the steps.
 */
import { isIP } from "node:net";
import {
  blockedRotationFinding,
  type Change,
  canRejoin,
  clusterAt,
  hasOwnCa,
  nameOf,
  newMemberFlags,
  peerUrlFindings,
  placeOf,
  planOf,
  sentencesOf,
  unknownSettingsWarnings,
} from "@quorate/health";
import { invite, isBuiltInCaFile } from "@quorate/host/pki/local-ca";
import { parseUrl } from "@quorate/membership";
import type { Definition } from "../../command/command.ts";
import { DRY_RUN_FLAG, YES_FLAG } from "../../command/confirmation.ts";
import { CommandError, UsageError } from "../../command/errors.ts";
import type { Flag } from "../../command/flags.ts";
import { FlagValues } from "../../command/flags.ts";
import { printLine } from "../../command/lines.ts";
import {
  CONNECTION_FLAGS,
  type ConnectionOptions,
  givenDirectory,
  resolveConnection,
  setting,
  trustedCaOf,
} from "../../connection/connection-options.ts";
import { connectToSupervisor, optionalSupervisor } from "../../connection/control-api.ts";
import { KUBEADM_ADDITION } from "../../connection/kubeadm/kubeadm-advice.ts";
import { clusterMismatch, DATA_DIR_FLAG, NAME_ENDPOINTS, onVoter } from "../../connection/member-on-this-host.ts";
import { commandFormatterFor, DIRECTORY_DEFAULT, ownCommand, shellQuote } from "../../connection/suggested-commands.ts";
import { localRemoveChange, localReplaceChange, localResizeChange } from "../../local-cluster/member-arguments.ts";
import {
  changeLocalMembership,
  isLocalClusterNamed,
  isLocalRemoval,
  type LocalChange,
  type LocalView,
  localDirectoryOf,
  notRunning,
} from "../../local-cluster/membership-change.ts";
import {
  ChangeExecutor,
  corruptIdsIn,
  type JoinStrategy,
  memberStatesIn,
  requireMajority,
} from "../../membership/change-executor.ts";
import { findMember, hostOf, removeChange, replaceChange, resizeChange } from "../../membership/member-arguments.ts";
import type { StatusReport } from "../../status/status-report.ts";
import { lifetimeOf, lifetimeText } from "../../time/lifetime.ts";

const RESIZE_FLAGS: readonly Flag[] = [
  {
    name: "wait",
    type: "string",
    placeholder: "1h",
    help: "How long a new member may take to be started and to catch up.",
  },
  DRY_RUN_FLAG,
  YES_FLAG,
  {
    ...DATA_DIR_FLAG,
    help: "The data directory of the member on this machine, or that of cluster up. Default: $ETCD_DATA_DIR, or the one that is found.",
  },
  ...CONNECTION_FLAGS,
];

export const REMOVE_COMMAND: Definition = {
  description: `quorate cluster remove MEMBER [flags]
    Remove a member from a running cluster. MEMBER is its name, address or ID. A leader first transfers its leadership. The
    command rejects a removal that would cost the quorum or leave no voter. The removed member exits, and keeps its data.
    In a cluster of quorate cluster up, that data is moved to aside/ in the cluster's directory. After Ctrl-C, run it again.`,
  flags: [
    DRY_RUN_FLAG,
    YES_FLAG,
    {
      name: "data-dir",
      type: "string",
      placeholder: `./${DIRECTORY_DEFAULT}`,
      help: "The directory of cluster up, or the data directory of the member on this machine, which is otherwise found as for resize.",
    },
    ...CONNECTION_FLAGS,
  ],
  epilog: "Exit codes: 0 the member was removed; 1 it was not; 2 invalid arguments.",
  run: remove,
};

const EPILOG = `It prints what to run on each new machine, and waits for that. After Ctrl-C, call it again. In a cluster of
quorate cluster up, members have names instead of addresses, and new ones are started by that command.

Exit codes: 0 the membership change is complete; 1 it is not, and the output says what was done; 2 invalid arguments.`;

export const REPLACE_COMMAND: Definition = {
  description: `quorate cluster replace MEMBER [--with ADDRESS] [flags]
    Replace a member whose machine or disk is gone. MEMBER is its name, address or ID. The replacement joins as a learner; when
    it has caught up, MEMBER is removed and the replacement is promoted to a voter.`,
  flags: [
    {
      name: "with",
      type: "string",
      placeholder: "ADDRESS",
      help: "The new machine. Default: the same one, with a new disk.",
    },
    ...RESIZE_FLAGS,
  ],
  epilog: EPILOG,
  run: replace,
};

export const RESIZE_COMMAND: Definition = {
  description: `quorate cluster resize ADDRESS... [flags]
    Change the membership to exactly the named members, one safe step at a time. Members that are not named are removed.`,
  flags: RESIZE_FLAGS,
  epilog: EPILOG,
  run: resize,
};

async function replace(values: FlagValues, names: readonly string[]): Promise<number> {
  const [name] = names;
  if (name === undefined || names.length > 1) throw new UsageError("name one member; --with names its replacement");
  if (values.given("with") === "") throw new UsageError("--with has no value");
  const locally = (view: LocalView): LocalChange => localReplaceChange(view, name, values.optional("with"));
  let isUnknown = false;
  const exitCode = await run(values, locally, (report) => {
    const change = replaceChange(memberStatesIn(report), name, values.optional("with"), corruptIdsIn(report));
    const { steps, refusal } = planOf(memberStatesIn(report), change);
    isUnknown = steps.length === 0 && findMember(memberStatesIn(report), name) === undefined;
    if (!values.isSet("with") && steps.length === 0 && refusal === null && change.toRemove.length === 0) {
      printLine(
        `${name} answers and votes, so it stays. To give it a new disk, stop it first; --with moves it to another machine.`,
      );
    }
    return change;
  });
  if (isUnknown)
    printLine(
      `The cluster has no member ${JSON.stringify(name)}: it has moved or was replaced, or its name is mistyped.`,
    );
  return exitCode;
}

async function resize(values: FlagValues, names: readonly string[]): Promise<number> {
  if (names.length === 0) throw new UsageError("name all members that the cluster should have");
  const locally = (view: LocalView): LocalChange => localResizeChange(view, names);
  return run(values, locally, (report) => resizeChange(memberStatesIn(report), names));
}

async function remove(values: FlagValues, names: readonly string[]): Promise<number> {
  const [name] = names;
  if (name === undefined || names.length > 1) throw new UsageError("name one member");
  const locally = (view: LocalView): LocalChange => localRemoveChange(view, name);
  if (await isLocalRemoval(values, name)) return changeLocalMembership(values, locally);
  return run(values, locally, (report) => removeChange(memberStatesIn(report), name));
}

/** Rejects with {@link CommandError} if the given data directory belongs to another cluster than `report`. */
export async function requireIntendedCluster(
  values: FlagValues,
  connection: ConnectionOptions,
  report: StatusReport,
): Promise<void> {
  // $ETCD_DATA_DIR may be set for the whole shell, so it does not count against endpoints that the user has named.
  const directory = connection.areGiven ? values.optional("data-dir") : givenDirectory(values);
  const mismatch = await clusterMismatch(directory, report.clusterId);
  if (mismatch !== null) throw new CommandError(`${mismatch}; nothing was changed. ${NAME_ENDPOINTS}`);
}

async function run(
  values: FlagValues,
  localChangeOf: (view: LocalView) => LocalChange,
  changeOf: (report: StatusReport) => Change,
): Promise<number> {
  const local = localDirectoryOf(values);
  const connect = setting(values, "endpoints") === undefined ? connectToSupervisor : optionalSupervisor;
  // Use the development cluster of `cluster up` only if it is running or named by --data-dir. Otherwise its directory
  // may be a leftover of an experiment, and the user may mean a production member on the same machine.
  const isLocal =
    isLocalClusterNamed(values) ||
    (local !== null && (values.optional("data-dir") !== undefined || (await connect(local)) !== null));
  if (isLocal) return changeLocalMembership(values.withDefaults(FlagValues.of({ wait: "1h" })), localChangeOf);
  const waitMs = lifetimeOf(values, "wait");
  const connection = await resolveConnection(values);
  const executor = new ChangeExecutor(connection);
  const report = await executor.fetchStatus().catch((error: CommandError) => {
    throw local === null
      ? error
      : new CommandError(`${error.message} And ${notRunning(local).message}`, { cause: error });
  });
  await requireIntendedCluster(values, connection, report);
  requireMajority(report);
  const change = changeOf(report);
  // Look for a member that advertises a different peer URL than the member list has. Such a member would make the
  // membership change appear complete, or would be added a second time.
  const [moved] = peerUrlFindings(report.members).filter(({ memberId }) => {
    const { peerUrls, report: own } = report.members.find(({ id }) => id === memberId)!;
    const urls = change.toRemove.includes(memberId!) ? own!.peerUrls! : [...peerUrls, ...own!.peerUrls!];
    return change.toAdd.some((url) => urls.includes(url));
  });
  if (moved !== undefined)
    throw new CommandError(`${sentencesOf(moved)} "${ownCommand()} cluster status" prints the command`);
  const trustedCa = trustedCaOf(values, connection);
  const usesJoinTokens =
    (trustedCa === null ? hasOwnCa(report.members) : isBuiltInCaFile(trustedCa)) &&
    report.members.every(({ peerUrls }) => peerUrls[0]!.startsWith("https:"));
  const joinStrategy = usesJoinTokens ? joinByToken(change, report, values, waitMs) : joinByFlags(report);
  const isOfKubeadm = connection.kubeadm !== undefined;
  const remarks = isOfKubeadm ? kubeadmRemarks(change) : remarksOn(change, report, usesJoinTokens);
  await executor.execute(change, report, { ...joinStrategy, remarks }, values, waitMs);
  return 0;
}

function remarksOn({ toAdd, toRemove }: Change, { members }: StatusReport, usesJoinTokens: boolean): string[] {
  const remarks = toAdd.length > 0 ? unknownSettingsWarnings(members) : [];

  // Without its data, the machine that began a cluster looks new, and in these two cases nothing can refuse its start.
  for (const each of members) {
    const risk = `${nameOf(each)}: started without its data, it may begin a second cluster.`;
    if (toRemove.includes(each.id)) {
      if (!toAdd.some((url) => each.peerUrls.includes(url))) remarks.push(`Disable the service of ${risk}`);
    } else if (members.length === 1 && !usesJoinTokens) {
      remarks.push(`Add "--initial-cluster-state existing" to the flags of ${risk}`);
    }
  }
  return remarks;
}

function kubeadmRemarks({ toAdd }: Change): string[] {
  const warning = "Warning: this command writes no manifest, so the new member would have to be started by hand.";
  const removal =
    'Run "kubeadm reset" on a removed node: started without its data, its member may begin a second cluster.';
  return toAdd.length > 0 ? [warning, KUBEADM_ADDITION] : [removal, KUBEADM_ADDITION];
}

/**
 * Returns the strategy that prints a join token for each new machine. Throws {@link CommandError} if this machine
 * cannot create the tokens.
 */
function joinByToken(
  { toAdd: comes, toRemove: goes }: Change,
  { members }: StatusReport,
  values: FlagValues,
  waitMs: number,
): JoinStrategy {
  const staying = members.filter(({ id }) => !goes.includes(id));
  const missing = comes.filter((url) => !staying.some(({ peerUrls }) => peerUrls.includes(url)));
  const blocked = missing.length === 0 ? null : blockedRotationFinding(members);
  if (blocked !== null) {
    const removal = commandFormatterFor(values, null).cluster(blocked.clusterCommand!);
    throw new CommandError([sentencesOf(blocked), `  ${removal}`]);
  }
  const healthyPeerUrls = members
    .filter(({ isLearner, kind }) => !isLearner && kind === "reported")
    .flatMap(({ peerUrls }) => peerUrls);
  // Put the unreachable member that is to be replaced into each join token. The joining member can then complete the
  // replacement even if this command has exited.
  const down = members.filter(({ id, kind }) => goes.includes(id) && kind !== "reported");
  const lines = missing.map((peerUrl, i) => {
    const { host, port } = parseUrl(peerUrl);
    const isSplit = runsLoneCluster(peerUrl, members);
    if (isIP(host) === 0 && !isSplit)
      throw new UsageError(`${placeOf(peerUrl)} is no member, and a new one is named by its IP address`);
    const ports = port === 2380 ? "" : ` --listen-peer-urls ${peerUrl} --initial-advertise-peer-urls ${peerUrl}`;
    const token = onVoter("join tokens are created", values, (directory) =>
      invite(directory, healthyPeerUrls, Date.now() + waitMs, BigInt(`0x${down[i]?.id ?? 0}`)),
    );
    const where = `On ${host}, within ${lifetimeText(waitMs)}`;
    if (isSplit) return rejoinLines(where, token, members);
    return `${where}:  ${ownCommand()} serve --address ${host}${ports} --join ${token}${newMemberFlags(members)}`;
  });
  return { usesJoinTokens: true, expect: () => lines.forEach(printLine) };
}

/**
 * Returns the strategy that prints etcd-style flags for each new member. `before` is the cluster before the change: a
 * replacement inherits the name and client URL of the old member.
 */
function joinByFlags(before: StatusReport): JoinStrategy {
  const start = (peerUrl: string, { members }: StatusReport): void => {
    const { host, port } = parseUrl(peerUrl);
    if (runsLoneCluster(peerUrl, before.members)) {
      const voters = members.filter(({ kind, isLearner }) => kind === "reported" && !isLearner);
      return printLine(rejoinLines(`On ${host}`, voters.flatMap(({ peerUrls }) => peerUrls).join(), before.members));
    }
    const predecessor = before.members.find(({ name, peerUrls }) => name !== "" && peerUrls.includes(peerUrl));
    const name = predecessor?.name ?? placeOf(peerUrl).replaceAll(":", "-").replace(/[[\]]/g, "");
    const isTls = members.some(({ clientUrls }) => clientUrls.some((url) => url.startsWith("https:")));
    const clientUrl =
      predecessor?.clientUrls[0] ?? peerUrl.replace(/^[a-z]+/, isTls ? "https" : "http").replace(/\d+$/, `${port - 1}`);
    // A listen URL needs an IP address, not a host name.
    const listened = (url: string): string => (isIP(hostOf(url)) === 0 ? url.replace(hostOf(url), "0.0.0.0") : url);
    const cluster = members.flatMap((each) =>
      each.peerUrls.map((url) => `${url === peerUrl ? name : each.name || each.id}=${url}`),
    );
    const flags = [
      ["--name", name],
      ["--initial-cluster-state", "existing"],
      ["--initial-cluster", cluster.join()],
      ["--listen-peer-urls", listened(peerUrl)],
      ["--initial-advertise-peer-urls", peerUrl],
      ["--listen-client-urls", listened(clientUrl)],
      ["--advertise-client-urls", clientUrl],
    ];
    const more = isTls || peerUrl.startsWith("https:") ? ", with the flags for certificates that the others have" : "";
    printLine(
      `On ${host}${more}:  ${ownCommand()} serve ${flags.flat().map(shellQuote).join(" ")}${newMemberFlags(before.members)}`,
    );
  };
  return { usesJoinTokens: false, start };
}

/**
 * True if the machine at `peerUrl` runs a separate one-member cluster (split brain). That machine must run `cluster
 * rejoin` instead of starting a new member.
 */
function runsLoneCluster(peerUrl: string, members: StatusReport["members"]): boolean {
  const member = members.find(({ peerUrls }) => peerUrls.includes(peerUrl));
  const other = member && clusterAt(member, members);
  return other !== undefined && canRejoin(other);
}

function rejoinLines(where: string, operand: string, members: StatusReport["members"]): string[] {
  const flags = newMemberFlags(members);
  const others = flags === "" ? [] : [`That member keeps its flags. The others run with${flags}`];
  return [`${where}:  ${ownCommand()} cluster rejoin ${shellQuote(operand)}`, ...others];
}
