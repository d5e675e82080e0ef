/**
 * `quorate cluster merge`: lists the acknowledged writes that a data directory holds and the cluster lacks, and applies them. This file
 * finds the copy and the cluster, and ends the finding; merge-lost-writes.ts compares and applies.
 */
import { existsSync, realpathSync } from "node:fs";
import { DismissUnmergedRequest, DismissUnmergedResponse } from "@quorate/api/messages";
import type { Cluster } from "@quorate/client/cluster";
import { compareEnds, divergedIn, nameOf, type RescuePoint, type UnmergedWrites } from "@quorate/health";
import { coverageOf, mayBeOfCopy, recordsOfCopy } from "@quorate/lifecycle/disaster-recovery/unmerged-writes";
import { idText } from "@quorate/membership";
import { divergedDirectory } from "@quorate/server/authority";
import type { Copy } from "@quorate/server/recovery";
import { counted } from "../../history/output-format.ts";
import { asRefusal, CONSENT_OPTIONS, isToBeDone, Refusal, say } from "../confirmation-prompt.ts";
import { ACCESS_OPTIONS, type Access, ASKING, accessOf, givenDirectory } from "../connection/connection-options.ts";
import { type Address, addressText, adviceFor, Endpoint, parseAddress } from "../connection/endpoint-client.ts";
import {
  type OptionTable,
  type OptionValues,
  optionsText,
  readOptionsAndNames,
  textOf,
  UsageError,
} from "../option-parser.ts";
import { survey } from "../status/status-collector.ts";
import type { SurveyedMember, SurveyReport } from "../status/status-report.ts";
import { type Here, openHere } from "./recovery-context.ts";

export const MERGE_OPTIONS: OptionTable = {
  overwrite: { type: "boolean", help: "Take the copy's side in conflicts, and also put keys that have a lease." },
  "create-missing": {
    type: "boolean",
    help: "Also create the keys of which it is unknown whether the cluster has deleted them.",
  },
  "after-revision": {
    type: "string",
    value: "N",
    help: "The last revision that the copy and the cluster have in common, if the command cannot find it.",
  },
  dismiss: { type: "boolean", help: "Apply nothing, give up what is not merged, and end the finding." },
  ...CONSENT_OPTIONS,
  "data-dir": {
    type: "string",
    value: "DIR",
    help: "The data directory of the member on this machine. Default: $ETCD_DATA_DIR, or the one that is found.",
  },
  "wal-dir": { type: "string", value: "DIR", help: "Where its WAL is, if it was started with --wal-dir." },
  ...ACCESS_OPTIONS,
  help: { type: "boolean", short: "h" },
};

const HELP = `Usage:

  quorate cluster merge [COPY] [flags]
    List the acknowledged writes that the data directory here holds and the cluster lacks, ask, and apply them. That is the case after
    another member's VM or disk was reverted, and after a rescue or a restore that went on without this member. COPY names another
    data directory, one in aside/, or a snapshot. --endpoints names the cluster that gets the writes.
    Conflicts, keys with a lease, and differences of users and roles are listed and left. The command may be run again.

Flags:
${optionsText(MERGE_OPTIONS)}
Exit codes: 0 nothing is left to merge; 1 something is, and it says what; 2 arguments that make no sense.
`;

const CALL_MS = 10_000;
const RELEASE = "its member moves its files to aside/, and rejoins as a new member";

/** The cluster that gets the writes. */
interface Target {
  readonly access: Access;
  readonly report: SurveyReport;
  /** The superseded members that hold unmerged writes, the one with the most up-to-date WAL first. */
  readonly records: readonly UnmergedWrites[];
}

/** Resolves with the exit code, and rejects with {@link UsageError} or {@link Refusal}. */
export async function mergeCommand(args: readonly string[]): Promise<number> {
  const { values, names } = readOptionsAndNames(args, MERGE_OPTIONS);
  if (values.help === true) {
    process.stdout.write(HELP);
    return 0;
  }
  if (names.length > 1) throw new UsageError("name one data directory at most");
  if (!/^[1-9]\d{0,15}$/.test(textOf(values, "after-revision") ?? "1"))
    throw new UsageError("--after-revision takes a revision");
  const choice = ["overwrite", "create-missing", "after-revision"].find((name) => values[name]);
  if (values.dismiss === true && (choice !== undefined || names.length > 0)) {
    const given = choice === undefined ? "COPY; --data-dir names the directory of a diverged member" : `--${choice}`;
    throw new UsageError(`--dismiss gives up all unmerged writes, so it takes no ${given}`);
  }
  const target = await targetOf(await accessOf(values));
  await (values.dismiss === true ? giveUp(target, values) : merge(target, values, names[0])).catch(asRefusal);
  return 0;
}

async function targetOf(access: Access): Promise<Target> {
  const { report, silent } = await survey({ ...access, ...ASKING });
  if (report === null) {
    const { endpoint, problem } = silent[0]!;
    const advice = adviceFor(problem) ?? "--endpoints names the cluster that gets the writes";
    throw new Refusal(`${endpoint}: ${problem}. ${advice}`);
  }
  const records = report.members.flatMap((member) => member.report?.unmerged ?? []);
  return { access, report, records: records.sort((a, b) => compareEnds(b.lastEntry, a.lastEntry)) };
}

/** Where the cluster knows of unmerged writes, as advice; null if it knows of none. */
function elsewhere({ records, report }: Target): string | null {
  const holder = records[0]?.peerUrl ?? divergedIn(report).map(nameOf)[0];
  if (holder === undefined) return null;
  return `run this on the machine of ${holder}, or name that member's data directory, which is in aside/ if it has rejoined`;
}

/** Ends a run that has found nothing to work on. Throws {@link Refusal} unless all members report that nothing is unmerged. */
function nothingHere(target: Target, why: string): void {
  const advice = elsewhere(target);
  if (advice !== null) throw new Refusal(`${why}: ${advice}`);
  const unheard = target.report.members.filter(({ report }) => report === null).map(({ endpoint }) => endpoint);
  if (unheard.length > 0) throw new Refusal(`${unheard.join(", ")} may know of unmerged writes, and gives no report`);
  say("No member knows of unmerged writes.");
}

async function giveUp(target: Target, values: OptionValues): Promise<void> {
  const diverged = divergedDirectory(givenDirectory(values), process.cwd());
  if (diverged === null && target.records.length === 0) return nothingHere(target, "no diverged member is here");
  for (const { peerUrl, rescue, revision, cause } of target.records) {
    const what =
      cause === "secondRecovery"
        ? "writes"
        : revision > rescue.shared
          ? `revisions ${rescue.shared + 1} to ${revision}`
          : `writes after revision ${rescue.shared}`;
    say(`Give up the old cluster's ${what}, which ${peerUrl} holds.`);
  }
  if (diverged !== null) say(`Give up the unmerged writes in ${diverged}: ${RELEASE}.`);
  if (!(await isToBeDone(values))) return;
  for (const record of target.records) await dismiss(target, record, record.revision);
  if (diverged !== null) (await import("@quorate/server/recovery")).markMerged(diverged);
  say("Done.");
}

async function merge(target: Target, values: OptionValues, path: string | undefined): Promise<void> {
  // These flags are for the client port here, and nothing is asked at a peer port.
  const here = await openHere({ ...values, cacert: undefined, cert: undefined, key: undefined });
  try {
    const { site, roster, isRunning } = here;
    const source = path ?? site.config.dataDirectory;
    if (!existsSync(source) && (path ?? givenDirectory(values)) !== undefined)
      throw new Refusal(`${source} does not exist`);
    if (path === undefined) {
      if (!existsSync(`${source}/member`)) return nothingHere(target, "no member's data directory is here");
      const isOwn = roster !== null && idText(roster.clusterId) === target.report.clusterId;
      if (isOwn && isRunning && !site.isDiverged && !site.isSuperseded)
        return nothingHere(target, `the member in ${source} takes part in the cluster`);
    }
    const copy = await site.read(path, textOf(values, "wal-dir")).catch((error: Error) => {
      throw new Refusal(`cannot read ${source}: ${error.message}`, { cause: error });
    });
    await mergeFrom(copy, here, target, values);
  } finally {
    here.site.close();
  }
}

async function mergeFrom(copy: Copy, { site }: Here, target: Target, values: OptionValues): Promise<void> {
  const clusterId = copy.roster === null ? null : idText(copy.roster.clusterId);
  const currentIds = target.report.members.map(({ id }) => id);
  const candidates = target.records.filter((each) => mayBeOfCopy(each, { ...copy, path: realpathSync(copy.path) }));
  const records = copy.roster === null ? [] : recordsOfCopy(candidates, copy.roster, currentIds);
  const [record] = records;
  const points = target.report.members.map(({ report }) => report?.rescuedFrom);
  const point: RescuePoint | undefined = record ?? points.find((each) => each?.clusterId === clusterId);
  if (point !== undefined && compareEnds(copy.lastEntry, point.upTo) <= 0) {
    const text = `${copy.path} has nothing beyond the data that was rescued`;
    if (record !== undefined) throw new Refusal(`${text}: ${elsewhere(target)}`);
    return say(`${text}.`);
  }
  const isPart = record !== undefined && coverageOf(copy.lastEntry, record) === "part";
  const lead = `${record?.peerUrl} has later WAL entries than ${copy.path}`;
  const isSameCluster = clusterId === target.report.clusterId;
  const releases = isSameCluster && divergedDirectory(copy.path, process.cwd()) !== null;
  const afterRevision = textOf(values, "after-revision");
  const { mergeCopy } = await import("./merge-lost-writes.ts");
  const cluster = await clusterOf(target);
  const result = await mergeCopy({
    copy,
    cluster,
    scratchPath: site.freePath(),
    rescue: record?.cause === undefined ? point?.rescue : undefined,
    isSameCluster,
    afterRevision: afterRevision === undefined ? undefined : Number(afterRevision),
    overwrites: values.overwrite === true,
    createsMissing: values["create-missing"] === true,
    isToBeDone() {
      if (isPart) say(`${lead}. Merge that member's data directory instead, if it can be read.`);
      if (releases) say(`When nothing is left to merge, ${RELEASE}.`);
      return isToBeDone(values);
    },
  }).finally(() => cluster.close());
  if (result === null) return;
  const applied = `${counted(result.appliedCount, "change")} applied`;
  if (result.left.length > 0) {
    const ending = record !== undefined || releases ? ". --dismiss gives the rest up, and ends the finding" : "";
    throw new Refusal(`${applied}. Not merged: ${result.left.join("; ")}${ending}`);
  }
  if (isPart) throw new Refusal(`${applied}, but ${lead}`);
  for (const each of records) await dismiss(target, each, copy.revision);
  if (releases) (await import("@quorate/server/recovery")).markMerged(copy.path);
  const rest = target.records.filter((each) => !records.includes(each));
  const other = rest.length > 0 || (record === undefined && !releases) ? elsewhere({ ...target, records: rest }) : null;
  if (other !== null) throw new Refusal(`${applied}, but the cluster knows of other unmerged writes: ${other}`);
  say(`Done: ${applied}.`);
}

/** At each member, because any may have copied the record since the report. One that had none may be of an earlier release. */
async function dismiss(
  { report, access }: Target,
  { clusterId, peerUrl, leftAtMs = 0 }: UnmergedWrites,
  revision: number,
): Promise<void> {
  for (const member of report.members.filter(
    (each) => (each.report !== null && each.relayedFor === undefined) || each.report?.unmerged !== undefined,
  )) {
    const endpoint = new Endpoint(addressOf(member, access), access.credentials, CALL_MS);
    await endpoint
      .call("/quorate.Diagnosis/DismissUnmerged", DismissUnmergedRequest, DismissUnmergedResponse, {
        clusterId,
        revision,
        peerUrl,
        leftAtMs,
      })
      .catch((error: unknown) => {
        if (member.report!.unmerged !== undefined) throw error;
      })
      .finally(() => endpoint.close());
  }
}

/** A client of one voter, so that the snapshot is as new as the read before it. The caller closes it. */
async function clusterOf({ report, access }: Target): Promise<Cluster> {
  const [{ Cluster, readEndpoints }, { machineWorld }] = await Promise.all([
    import("@quorate/client/cluster"),
    import("@quorate/client/machine"),
  ]);
  const voters = report.members.filter(({ isLearner, relayedFor }) => !isLearner && relayedFor === undefined);
  const voter = voters.find((each) => each.report?.leader != null) ?? voters[0] ?? report.members[0]!;
  const address = addressOf(voter, access);
  const { tls, user = null } = access.credentials;
  const machine = machineWorld(undefined, "quorate cluster merge");
  const world = address.isTls ? { ...machine, dial: () => tls.connect(address) } : machine;
  const endpoints = readEndpoints(addressText(address), address.isTls ? "https" : "http");
  return new Cluster(world, { endpoints, user, discovers: false, timeoutMs: CALL_MS });
}

function addressOf({ endpoint, clientUrls }: SurveyedMember, { addresses }: Access): Address {
  const given = addresses.find((address) => addressText(address) === endpoint);
  const advertised = clientUrls.map((url) => parseAddress(url, false)).find((each) => addressText(each) === endpoint);
  return given ?? advertised ?? addresses[0]!;
}
