/**
 * `quorate cluster merge`: recovers acknowledged writes that an old data directory holds and the running cluster lacks,
 * for example after a disaster recovery. It lists these writes and applies them to the cluster.
 *
 * This file locates the old data and the cluster. Afterwards it clears the warning about these writes in `cluster
 * status`. merge-lost-writes.ts compares the data and applies the writes.
 */

import { realpathSync } from "node:fs";
import { DismissUnmergedRequest, DismissUnmergedResponse } from "@quorate/api/messages";
import { compareLogEnds, divergedIn, nameOf, type RescuePoint, type UnmergedWrites } from "@quorate/health";
import { divergedDirectory } from "@quorate/host/pki/local-ca";
import type { Copy } from "@quorate/host/recovery/recovery-target";
import { exists } from "@quorate/host/system/file-lookup";
import {
  coverageOf,
  dismissalOf,
  mayBeOfCopy,
  recordsOfCopy,
} from "@quorate/lifecycle/disaster-recovery/unmerged-writes";
import { idText } from "@quorate/membership";
import type { Definition } from "../../command/command.ts";
import { confirmPlan, DRY_RUN_FLAG, YES_FLAG } from "../../command/confirmation.ts";
import { CommandError, throwAsFailure, UsageError } from "../../command/errors.ts";
import type { Flag, FlagValues } from "../../command/flags.ts";
import { printLine } from "../../command/lines.ts";
import {
  CONNECTION_FLAGS,
  type ConnectionOptions,
  givenDirectory,
  resolveConnection,
  STATUS_TIMEOUTS,
} from "../../connection/connection-options.ts";
import { type Address, addressText, adviceFor, Endpoint, parseAddress } from "../../connection/endpoint-client.ts";
import { DATA_DIR_FLAG } from "../../connection/member-on-this-host.ts";
import { IDENTITY_FLAGS, openRecoveryContext, orSkip, type RecoveryContext } from "../../recovery/recovery-context.ts";
import { counted } from "../../session/output-format.ts";
import { ownMethod } from "../../session/own-methods.ts";
import { collectStatus } from "../../status/status-collector.ts";
import type { MemberStatus, StatusReport } from "../../status/status-report.ts";

const MERGE_FLAGS: readonly Flag[] = [
  { name: "overwrite", type: "bool", help: "Use the copy's value in conflicts, and also put keys that have a lease." },
  {
    name: "create-missing",
    type: "bool",
    help: "Also create the keys of which it is unknown whether the cluster has deleted them.",
  },
  {
    name: "after-revision",
    type: "string",
    placeholder: "N",
    help: "The last revision that the copy and the cluster have in common, if the command cannot find it.",
  },
  { name: "dismiss", type: "bool", help: "Apply nothing, discard the unmerged writes, and clear the finding." },
  DRY_RUN_FLAG,
  YES_FLAG,
  DATA_DIR_FLAG,
  { name: "wal-dir", type: "string", placeholder: "DIR", help: "Where its WAL is, if it was started with --wal-dir." },
  ...IDENTITY_FLAGS,
  ...CONNECTION_FLAGS,
];

export const MERGE_COMMAND: Definition = {
  description: `quorate cluster merge [COPY] [flags]
    List the acknowledged writes that the data directory here holds and the cluster lacks, ask, and apply them. That is the case after
    another member's VM or disk was reverted, and after a rescue or a restore that excluded this member. COPY names another
    data directory, one in aside/, or a snapshot. --endpoints names the cluster that gets the writes.
    Conflicts, keys with a lease, and differences of users and roles are listed and left. The command may be run again.`,
  flags: MERGE_FLAGS,
  epilog: "Exit codes: 0 nothing is left to merge; 1 something is, and it says what; 2 invalid arguments.",
  run,
};

const RPC_TIMEOUT_MS = 10_000;
const RELEASE = "its member moves its files to aside/, and rejoins as a new member";

/** The cluster to which the writes are applied. */
interface Target {
  readonly connection: ConnectionOptions;
  readonly report: StatusReport;
  /**
   * The members of the old cluster, from before a disaster recovery, that hold writes which this cluster lacks. The
   * member with the most up-to-date WAL comes first.
   */
  readonly records: readonly UnmergedWrites[];
}

async function run(values: FlagValues, names: readonly string[]): Promise<number> {
  if (names.length > 1) throw new UsageError("name one data directory at most");
  if (!/^[1-9]\d{0,15}$/.test(values.optional("after-revision") ?? "1"))
    throw new UsageError("--after-revision takes a revision");
  const choice = ["overwrite", "create-missing", "after-revision"].find((name) => values.optional(name) !== undefined);
  if (values.isTrue("dismiss") && (choice !== undefined || names.length > 0)) {
    const given = choice === undefined ? "COPY; --data-dir names the directory of a diverged member" : `--${choice}`;
    throw new UsageError(`--dismiss gives up all unmerged writes, so it takes no ${given}`);
  }
  const target = await targetOf(await resolveConnection(values));
  await (values.isTrue("dismiss") ? dismissAll(target, values) : merge(target, values, names[0])).catch(throwAsFailure);
  return 0;
}

async function targetOf(connection: ConnectionOptions): Promise<Target> {
  const { report, unreachable: silent } = await collectStatus({ ...connection, ...STATUS_TIMEOUTS });
  if (report === null) {
    const { endpoint, problem } = silent[0]!;
    const advice = adviceFor(problem) ?? "--endpoints names the cluster that gets the writes";
    throw new CommandError(`${endpoint}: ${problem}. ${advice}`);
  }
  const records = report.members.flatMap((member) => member.report?.unmerged ?? []);
  return { connection, report, records: records.sort((a, b) => compareLogEnds(b.lastEntry, a.lastEntry)) };
}

/**
 * Returns advice that names a machine with acknowledged writes that this cluster lacks. Returns null if the cluster
 * knows of no such machine.
 */
function locationAdvice({ records, report }: Target): string | null {
  const holder = records[0]?.peerUrl ?? divergedIn(report).map(nameOf)[0];
  if (holder === undefined) return null;
  return `run this on the machine of ${holder}, or name that member's data directory, which is in aside/ if it has rejoined`;
}

/**
 * Ends `cluster merge` when there is no old data on this machine to merge. That is a success only if every member
 * reports that it knows of no unmerged writes (writes that an old member holds and the cluster lacks). Otherwise throws
 * {@link CommandError}.
 */
function finishWithoutWork(target: Target, why: string): void {
  const advice = locationAdvice(target);
  if (advice !== null) throw new CommandError(`${why}: ${advice}`);
  const unreported = target.report.members
    .filter(({ report, reportProblem }) => report === null || reportProblem !== undefined)
    .map(({ endpoint }) => endpoint);
  if (unreported.length > 0)
    throw new CommandError(`${unreported.join(", ")} may know of unmerged writes, and gives no report`);

  for (const member of target.report.members) {
    const file = member.report?.unreadableFiles?.find(({ holds }) => holds === "unmerged-writes");
    if (file === undefined) continue;
    throw new CommandError(
      `${nameOf(member)} may know of unmerged writes, and cannot read ${file.path}: ${file.problem}. See quorate cluster status`,
    );
  }
  printLine("No member knows of unmerged writes.");
}

async function dismissAll(target: Target, values: FlagValues): Promise<void> {
  const directory = givenDirectory(values) ?? target.connection.kubeadm?.dataDirectory;
  const diverged = divergedDirectory(directory, process.cwd());
  if (diverged === null && target.records.length === 0) return finishWithoutWork(target, "no diverged member is here");
  for (const { peerUrl, rescue, revision, cause } of target.records) {
    const what =
      cause === "secondRecovery"
        ? "writes"
        : revision > rescue.shared
          ? `revisions ${rescue.shared + 1} to ${revision}`
          : `writes after revision ${rescue.shared}`;
    printLine(`Give up the old cluster's ${what}, which ${peerUrl} holds.`);
  }
  if (diverged !== null) printLine(`Give up the unmerged writes in ${diverged}: ${RELEASE}.`);
  if (!(await confirmPlan(values))) return;
  for (const record of target.records) await dismiss(target, record, record.revision);
  if (diverged !== null) (await import("@quorate/host/recovery/recovery-target")).markMerged(diverged);
  printLine("Done.");
}

async function merge(target: Target, values: FlagValues, path: string | undefined): Promise<void> {
  // In this command the TLS flags are for the client port, so they must not be used as peer credentials.
  const withoutTls = values.without("cacert", "cert", "key");
  const ignoresKubeadm = path !== undefined || target.connection.kubeadm === undefined;
  const context = await openRecoveryContext(withoutTls, { allowsObserver: true, ignoresKubeadm });
  try {
    const { recoveryTarget, cachedMembers, isRunning } = context;
    const source = path ?? recoveryTarget.config.dataDirectory;
    if (!exists(source) && (path ?? givenDirectory(values)) !== undefined)
      throw new CommandError(`${source} does not exist`);
    if (path === undefined) {
      const isOwn = cachedMembers !== null && idText(cachedMembers.clusterId) === target.report.clusterId;
      const takesPart =
        isOwn && isRunning && !recoveryTarget.hasMarker("diverged") && !recoveryTarget.hasMarker("superseded");
      // An observer moves the old cluster's files aside by itself, and a member does so when it rejoins.
      for (const each of recoveryTarget.quarantines) {
        const isObservers = /-observer-(superseded|diverged)/.test(each);
        const records = target.records.filter((record) => isObservers || (takesPart && identifiesCopy(record)));
        if (records.length === 0) continue;
        const copy = await orSkip(`${each} is left out, because it cannot be read`, () => recoveryTarget.read(each));
        if (!copy?.roster) continue;
        const identity = { ...copy.roster, nonce: recoveryTarget.nonceOf(copy) };
        const own = recordsOfCopy(records, identity, [], copy.lastEntry, recoveryTarget.forkOf(copy));
        if (own.some((record) => coverageOf(copy.lastEntry, record) !== "none"))
          return await mergeFrom(copy, context, target, values);
      }
      if (!exists(`${source}/member`)) return finishWithoutWork(target, "no member's data directory is here");
      if (takesPart) return finishWithoutWork(target, `the member in ${source} takes part in the cluster`);
    }
    const copy = await recoveryTarget.read(path, values.optional("wal-dir")).catch((error: Error) => {
      throw new CommandError(`cannot read ${source}: ${error.message}`, { cause: error });
    });
    await mergeFrom(copy, context, target, values);
  } finally {
    context.recoveryTarget.close();
  }
}

/** True if the record's IDs suffice to find its data directory. A forced start or a split may reuse a cluster ID. */
function identifiesCopy({ cause, holderId }: UnmergedWrites): boolean {
  return holderId !== undefined || (cause !== "force" && cause !== "split");
}

async function mergeFrom(
  copy: Copy,
  { recoveryTarget }: RecoveryContext,
  target: Target,
  values: FlagValues,
): Promise<void> {
  const clusterId = copy.roster === null ? null : idText(copy.roster.clusterId);
  const currentIds = target.report.members.map(({ id }) => id);
  const candidates = target.records.filter((each) => mayBeOfCopy(each, { ...copy, path: realpathSync(copy.path) }));
  const identity = copy.roster && { ...copy.roster, nonce: recoveryTarget.nonceOf(copy) };
  const records =
    identity === null
      ? []
      : recordsOfCopy(candidates, identity, currentIds, copy.lastEntry, recoveryTarget.forkOf(copy));
  const [record] = records;
  const points = target.report.members.map(({ report }) => report?.rescuedFrom);
  const point: RescuePoint | undefined = record ?? points.find((each) => each?.clusterId === clusterId);
  if (point !== undefined && compareLogEnds(copy.lastEntry, point.upTo) <= 0) {
    const text = `${copy.path} has nothing beyond the data that was rescued`;
    if (record !== undefined) throw new CommandError(`${text}: ${locationAdvice(target)}`);
    return printLine(`${text}.`);
  }
  const isPart = record !== undefined && coverageOf(copy.lastEntry, record) === "part";
  const lead = `${record?.peerUrl} has later WAL entries than ${copy.path}`;
  const isSameCluster = clusterId === target.report.clusterId;
  const releases = isSameCluster && divergedDirectory(copy.path, process.cwd()) !== null;
  const afterRevision = values.optional("after-revision");
  const { clientAt, mergeCopy } = await import("../../recovery/merge-lost-writes.ts");
  // One member serves all requests, so that a snapshot is at least as new as the preceding read.
  const { report, connection } = target;
  const voters = report.members.filter(({ isLearner, relayedFor }) => !isLearner && relayedFor === undefined);
  const voter = voters.find((each) => each.report?.leader != null) ?? voters[0] ?? report.members[0]!;
  const cluster = clientAt(addressOf(voter, connection), connection.credentials);
  const result = await mergeCopy({
    copy,
    cluster,
    scratchPath: recoveryTarget.freePath(),
    rescue: record?.cause === undefined || record.cause === "secondBootstrap" ? point?.rescue : undefined,
    isSameCluster,
    afterRevision: afterRevision === undefined ? undefined : Number(afterRevision),
    overwrites: values.isTrue("overwrite"),
    createsMissing: values.isTrue("create-missing"),
    confirmPlan() {
      if (isPart) printLine(`${lead}. Merge that member's data directory instead, if it can be read.`);
      if (releases) printLine(`When nothing is left to merge, ${RELEASE}.`);
      return confirmPlan(values);
    },
  }).finally(() => cluster.close());
  if (result === null) return;
  const applied = `${counted(result.appliedCount, "change")} applied`;
  if (result.left.length > 0) {
    const ending = record !== undefined || releases ? ". --dismiss discards the rest, and clears the finding" : "";
    throw new CommandError(`${applied}. Not merged: ${result.left.join("; ")}${ending}`);
  }
  if (isPart) throw new CommandError(`${applied}, but ${lead}`);
  for (const each of records) await dismiss(target, each, copy.revision);
  if (releases) (await import("@quorate/host/recovery/recovery-target")).markMerged(copy.path);
  const rest = target.records.filter((each) => !records.includes(each));
  const other =
    rest.length > 0 || (record === undefined && !releases) ? locationAdvice({ ...target, records: rest }) : null;
  if (other !== null) throw new CommandError(`${applied}, but the cluster knows of other unmerged writes: ${other}`);
  printLine(`Done: ${applied}.`);
}

/**
 * Clears the warning that an old member holds writes which this cluster lacks. Members copy the record behind that
 * warning from each other, so the request goes to every member, even those that had no record when the status was
 * collected. Errors from those members are ignored, because they might run etcd.
 */
async function dismiss({ report, connection }: Target, record: UnmergedWrites, revision: number): Promise<void> {
  for (const member of report.members.filter(
    (each) => (each.report !== null && each.relayedFor === undefined) || each.report?.unmerged !== undefined,
  )) {
    const endpoint = new Endpoint(addressOf(member, connection), connection.credentials, RPC_TIMEOUT_MS);
    await endpoint
      .call(
        ownMethod("Diagnosis/DismissUnmerged", DismissUnmergedRequest, DismissUnmergedResponse, { isWrite: true }),
        dismissalOf(record, revision),
      )
      .catch((error: unknown) => {
        if (member.report!.unmerged !== undefined) throw error;
      })
      .finally(() => endpoint.close());
  }
}

function addressOf({ endpoint, clientUrls }: MemberStatus, { addresses }: ConnectionOptions): Address {
  const given = addresses.find((address) => addressText(address) === endpoint);
  const advertised = clientUrls.map((url) => parseAddress(url, false)).find((each) => addressText(each) === endpoint);
  return given ?? advertised ?? addresses[0]!;
}
