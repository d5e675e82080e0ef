/** `quorate cluster merge`: lists the writes that an old cluster has acknowledged beside a rescued one, and applies them. */
import { existsSync } from "node:fs";
import { DismissUnmergedRequest, DismissUnmergedResponse } from "@quorate/api/messages";
import { compareEnds, type UnmergedWrites } from "@quorate/health";
import { coverageOf } from "@quorate/lifecycle/disaster-recovery/unmerged-writes";
import { idText } from "@quorate/membership";
import { counted, glimpse, word } from "../operating/history/output.ts";
import { ACCESS_OPTIONS, type Access, ASKING, accessOf } from "./access.ts";
import { asRefusal, CONSENT_OPTIONS, isToBeDone, Refusal, say } from "./consent.ts";
import { addressText, adviceFor, Endpoint, parseAddress } from "./endpoint.ts";
import { applyChange, type Change, changesOf } from "./merge.ts";
import { openHere } from "./recovery-here.ts";
import { survey } from "./survey.ts";
import type { SurveyedMember } from "./survey-report.ts";
import { type OptionTable, type OptionValues, optionsText, readOptionsAndNames, UsageError } from "./usage.ts";

export const MERGE_OPTIONS: OptionTable = {
  overwrite: { type: "boolean", help: "Also apply the changes of keys that the new cluster has changed too." },
  dismiss: { type: "boolean", help: "Apply nothing, give the writes up, and end the finding." },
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
    After a rescue during a network partition, list the changes that the old cluster made meanwhile, and apply them to the new one.
    They are read from the data directory here, or from COPY: an old member's data directory, or one in aside/. --endpoints names the
    new cluster. Keys that both clusters have changed, and keys with a lease, are listed and left as they are.

Flags:
${optionsText(MERGE_OPTIONS)}
Exit codes: 0 nothing is left to merge; 1 something is, and it says what; 2 arguments that make no sense.
`;

const CALL_MS = 10_000;
const OBSTACLES = { conflict: "conflict: changed in the new cluster too", lease: "left out: it has a lease" } as const;

/** The new cluster. */
interface Target {
  readonly access: Access;
  readonly members: readonly SurveyedMember[];
  /** The holder with the most up-to-date WAL first. */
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
  if (values.dismiss === true && (values.overwrite === true || names.length > 0)) {
    throw new UsageError("--dismiss gives up all unmerged writes, so it takes neither a COPY nor --overwrite");
  }
  const target = await targetOf(await accessOf(values));
  if (target.records.length === 0) {
    const unheard = target.members.filter(({ report }) => report === null).map(({ endpoint }) => endpoint);
    if (unheard.length > 0) throw new Refusal(`${unheard.join(", ")} may know of unmerged writes, and gives no report`);
    say("No member knows of unmerged writes.");
  } else if (values.dismiss === true) await giveUp(target, values).catch(asRefusal);
  else await merge(target, values, names[0]).catch(asRefusal);
  return 0;
}

async function targetOf(access: Access): Promise<Target> {
  const { report, silent } = await survey({ ...access, ...ASKING });
  if (report === null) {
    const { endpoint, problem } = silent[0]!;
    throw new Refusal(`${endpoint}: ${problem}. ${adviceFor(problem) ?? "--endpoints names the new cluster"}`);
  }
  const records = report.members.flatMap((member) => member.report?.unmerged ?? []);
  return { access, members: report.members, records: records.sort((a, b) => compareEnds(b.lastEntry, a.lastEntry)) };
}

async function giveUp(target: Target, values: OptionValues): Promise<void> {
  for (const { peerUrl, rescue, revision } of target.records) {
    const what =
      revision > rescue.shared
        ? `revisions ${rescue.shared + 1} to ${revision}`
        : `writes after revision ${rescue.shared}`;
    say(`Give up the old cluster's ${what}, which ${peerUrl} holds.`);
  }
  if (!(await isToBeDone(values))) return;
  for (const { clusterId, revision } of target.records) await dismiss(target, clusterId, revision);
  say("Done.");
}

async function merge(target: Target, values: OptionValues, path: string | undefined): Promise<void> {
  // These flags are for the client port here, and nothing is asked at a peer port.
  const { site } = await openHere({ ...values, cacert: undefined, cert: undefined, key: undefined });
  const voter = target.members.find(({ report, isLearner }) => report !== null && !isLearner) ?? target.members[0]!;
  const endpoint = endpointOf(voter, target.access);
  try {
    const source = path ?? site.config.dataDirectory;
    const there = `run this on the machine of ${target.records[0]!.peerUrl}, or name that member's old data directory`;
    if (!existsSync(source)) throw new Refusal(`${source} does not exist: ${there}`);
    const copy = await site.read(path).catch((error: Error) => {
      throw new Refusal(`cannot read ${source}: ${error.message}`, { cause: error });
    });
    const best = target.records.find(({ clusterId }) => copy.roster && clusterId === idText(copy.roster.clusterId));
    if (best === undefined) {
      throw new Refusal(
        `${source} is no data directory of the old cluster: ${there}, which is in aside/ if it has rejoined`,
      );
    }
    const coverage = coverageOf(copy.lastEntry, best);
    if (coverage === "none") throw new Refusal(`${source} has nothing beyond the data that was rescued: ${there}`);
    const lead = `${best.peerUrl} has later WAL entries than ${source}`;
    const changes = await changesOf(copy.snapshotPath, endpoint, best.rescue);
    const chosen = changes.filter(({ obstacle }) => obstacle === null || (obstacle === "conflict" && values.overwrite));
    for (const change of changes) say(lineOf(change));
    say(
      `The old cluster has changed ${counted(changes.length)} up to revision ${copy.revision}; ${chosen.length} will be applied.`,
    );
    if (coverage === "part") say(`${lead}. Merge that member's data directory instead, if it can be read.`);
    if (!(await isToBeDone(values))) return;

    let conflictCount = changes.filter(({ obstacle }) => obstacle === "conflict" && !values.overwrite).length;
    for (const change of chosen) {
      if (await applyChange(change, endpoint)) continue;
      say(lineOf({ ...change, obstacle: "conflict" }));
      conflictCount++;
    }
    if (conflictCount > 0) {
      const rest = "--overwrite takes the old cluster's changes, and --dismiss keeps the new cluster's";
      throw new Refusal(`all is applied except the conflicts of ${counted(conflictCount)}: ${rest}`);
    }
    if (coverage === "part") throw new Refusal(`these changes are applied, but ${lead}`);
    await dismiss(target, best.clusterId, copy.revision);
    say(`Done: ${counted(chosen.length, "change")} applied.`);
  } finally {
    endpoint.close();
    site.close();
  }
}

function lineOf({ change, key, value, obstacle }: Change): string {
  const what = change === "put" ? `put     ${word(key)}  ${glimpse(value)}` : `delete  ${word(key)}`;
  return obstacle === null ? `  ${what}` : `  ${what}  (${OBSTACLES[obstacle]})`;
}

/** At each member that has a record. */
async function dismiss({ members, access }: Target, clusterId: string, revision: number): Promise<void> {
  for (const member of members.filter(({ report }) => report?.unmerged !== undefined)) {
    const endpoint = endpointOf(member, access);
    await endpoint
      .call("/quorate.Diagnosis/DismissUnmerged", DismissUnmergedRequest, DismissUnmergedResponse, {
        clusterId,
        revision,
      })
      .finally(() => endpoint.close());
  }
}

function endpointOf({ endpoint, clientUrls }: SurveyedMember, { addresses, credentials }: Access): Endpoint {
  const given = addresses.find((address) => addressText(address) === endpoint);
  const advertised = clientUrls.map((url) => parseAddress(url, false)).find((each) => addressText(each) === endpoint);
  return new Endpoint(given ?? advertised ?? addresses[0]!, credentials, CALL_MS);
}
