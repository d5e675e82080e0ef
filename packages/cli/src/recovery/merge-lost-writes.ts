/**
 * Implements `quorate cluster merge`: finds the writes that an old copy of the data holds and the running cluster
 * lacks, and applies them to the cluster.
 *
 * 1. Save a snapshot of the running cluster.
 * 2. Find the last revision that the snapshot and the old copy have in common.
 * 3. Compare the two, list the changes that the cluster lacks, and ask for confirmation.
 * 4. Apply each change, unless its key has been modified in the cluster since the snapshot.
 *
 * The command is idempotent: a change that is already applied does not show up as a difference.
 */
import { Tallies, type WriteOutcome, writeOnce } from "@quorate/changes";
import { Cluster, readEndpoints } from "@quorate/client/cluster";
import { nodePlatform } from "@quorate/client/machine";
import type { RescueRevisions } from "@quorate/health";
import { outlineOfSnapshot } from "@quorate/host/offline-tools";
import type { Copy } from "@quorate/host/recovery/recovery-target";
import { type AuthDifference, authDifferences } from "@quorate/lifecycle/disaster-recovery/auth-differences";
import {
  type Choices,
  type Fork,
  forkAt,
  isChosen,
  type Obstacle,
} from "@quorate/lifecycle/disaster-recovery/merge-plan";
import { latin1Text, NO_BYTES } from "@quorate/platform/bytes";
import { CommandError } from "../command/errors.ts";
import { rangeOfPrefix } from "../command/input-parsing.ts";
import { printLine } from "../command/lines.ts";
import { onlyAt } from "../connection/address-choice.ts";
import { type Address, addressText, type Credentials } from "../connection/endpoint-client.ts";
import { storeOf } from "../desired-state/write-run.ts";
import { HistoryReader } from "../history/history-reader.ts";
import { LaterDeletions } from "../history/later-deletions.ts";
import { counted, displayText, valuePreview } from "../session/output-format.ts";
import { saveSnapshot } from "../session/snapshot-download.ts";
import { findCommonRevision, type LostWrite, LostWrites, type Sides, type Snapshot } from "./snapshot-diff.ts";

export interface MergeOptions extends Choices {
  readonly copy: Copy;
  readonly cluster: Cluster;
  /** The temporary path for the cluster's snapshot. The caller removes the file. */
  readonly scratchPath: string;
  /**
   * Set if `cluster rescue` (recovery from quorum loss) created the running cluster, and `copy` is data of the old
   * cluster that the rescue replaced. Holds the revisions at which the two clusters' histories diverged.
   */
  readonly rescue: RescueRevisions | undefined;
  /**
   * True if the old copy of the data has the same cluster ID as the running cluster. Only then can their histories be
   * compared.
   */
  readonly isSameCluster: boolean;
  /**
   * The last revision that the old copy of the data and the running cluster share, according to the operator
   * (--after-revision).
   */
  readonly afterRevision: number | undefined;
  /** Called after the plan has been printed. If it resolves with false, nothing is applied. */
  readonly confirmPlan: () => Promise<boolean>;
}

const RPC_TIMEOUT_MS = 10_000;

type Outcome = Obstacle | WriteOutcome;
/** Why the cluster still lacks a change. */
type Reason = Exclude<Outcome, "applied" | "already">;

const REASONS: Readonly<Record<Reason, string>> = {
  conflict: "conflict: the cluster's key may be newer",
  missing: "conflict: the cluster may have deleted it",
  extra: "conflict: only the cluster has it, and the copy may have deleted it",
  lease: "left to the holder of its lease",
  "lease-ended": "left out: the cluster lacks its lease",
  "too-large": "left out: too large for the cluster's --max-request-bytes",
};

export interface MergeResult {
  readonly appliedCount: number;
  /**
   * Describes the differences that remain after the lost writes were applied. There is one phrase for each kind of
   * difference, and it says what the operator can do. Keys with leases are not counted.
   */
  readonly left: readonly string[];
}

/**
 * Finds the writes that an old copy of the data holds and the cluster lacks, and applies them to the cluster. Resolves
 * with null if the plan is not confirmed (--dry-run). Rejects with a user-facing Error.
 */
export async function mergeCopy(options: MergeOptions): Promise<MergeResult | null> {
  const { copy, cluster, scratchPath, rescue } = options;
  const history = new HistoryReader(cluster, rangeOfPrefix(NO_BYTES));
  // A linearizable read, so that the member's snapshot has every acknowledged write.
  await history.header();
  await saveSnapshot(cluster, scratchPath, Number.POSITIVE_INFINITY);
  const open = async (path: string): Promise<Snapshot> => ({ path, ...(await outlineOfSnapshot(path)) });
  const snapshots = { copy: await open(copy.snapshotPath), cluster: await open(scratchPath) };
  const fork = await forkOf(snapshots, options);
  const changes = new LostWrites();
  try {
    await changes.find(snapshots, fork);
    const auth = authDifferences(snapshots.copy.auth, snapshots.cluster.auth, rescue?.sharedAuthVersion);
    show(changes, auth, fork, options);
    if (!(await options.confirmPlan())) return null;
    const outcomes = await apply(changes, history, snapshots.cluster.revision, options);
    return { appliedCount: outcomes.count("applied"), left: leftOf(outcomes, auth) };
  } finally {
    changes.close();
  }
}

/** Returns a client that connects to one server only. The caller must close it. */
export function clientAt(address: Address, { tls, user }: Credentials): Cluster {
  const machine = nodePlatform(undefined, "quorate cluster");
  const dial: typeof machine.dial = ({ ip }) => tls.connect({ ...address, ...(ip === undefined ? {} : onlyAt(ip)) });
  const endpoints = readEndpoints(addressText(address), address.isTls ? "https" : "http");
  const options = { endpoints, user: user ?? null, discovers: false, takesAny: true, timeoutMs: RPC_TIMEOUT_MS };
  return new Cluster(address.isTls ? { ...machine, dial } : machine, options);
}

async function forkOf(snapshots: Sides<Snapshot>, options: MergeOptions): Promise<Fork | null> {
  const { rescue, isSameCluster, afterRevision } = options;
  const common = rescue === undefined && isSameCluster ? await findCommonRevision(snapshots) : null;
  const known = rescue ?? (common === null ? null : forkAt(common));
  if (afterRevision === undefined) return known;
  if (known !== null) throw new CommandError(`the last common revision is ${known.shared}: leave --after-revision out`);
  const reached = Math.min(snapshots.copy.revision, snapshots.cluster.revision);
  if (afterRevision > reached)
    throw new CommandError(`--after-revision: the last common revision is ${reached} at most`);
  return { ...forkAt(afterRevision), isAssumed: true };
}

function show(changes: LostWrites, auth: readonly AuthDifference[], fork: Fork | null, options: MergeOptions): void {
  const { path, revision } = options.copy;
  printLine(
    fork === null
      ? `${displayText(path)} is at revision ${revision}. No revision is known that it has in common with the cluster, so every difference ` +
          "is a conflict. If you know one, such as that of a restored backup, give it with --after-revision."
      : `${displayText(path)} is at revision ${revision}. Its changes after revision ${fork.shared} that the cluster lacks:`,
  );
  let [count, chosenCount] = [0, 0];
  for (const change of changes) {
    const isApplied = isChosen(change, options);
    printLine(lineOf(change, change.obstacle, isApplied));
    count++;
    if (isApplied) chosenCount++;
  }
  if (auth.length > 0) printLine("Users and roles are not merged. These differ, by changes of either side:");
  for (const difference of auth) printLine(`  ${authText(difference)}`);
  printLine(`Of ${counted(count, "change")} of keys, ${chosenCount} will be applied.`);
}

/** Formats one change. A value that is not applied is printed in full, so that the operator can put it by hand. */
function lineOf({ change, key, value }: LostWrite, reason: Reason | null, isApplied: boolean): string {
  const shown = change === "put" ? `  ${isApplied ? valuePreview(value) : displayText(value)}` : "";
  const remark = reason === null ? "" : `  (${isApplied ? "applied as the flags say" : REASONS[reason]})`;
  return `  ${change.padEnd(6)}  ${displayText(key)}${shown}${remark}`;
}

function authText(difference: AuthDifference): string {
  if (difference.kind === "authentication")
    return `authentication is enabled only in the ${difference.isEnabledInCopy ? "copy" : "cluster"}`;
  const { kind, name, what } = difference;
  return `${kind} ${displayText(name)}: ${what === "copy" || what === "cluster" ? `only in the ${what}` : `different ${what}`}`;
}

/** How often the cluster's recent deletions are read while keys are being created. */
const DELETIONS_EVERY_MS = 1000;

/** Applies the chosen changes one by one, in their original order. Rejects with StoreError. */
async function apply(
  changes: LostWrites,
  history: HistoryReader,
  snapshotRevision: number,
  choices: Choices,
): Promise<Tallies<Outcome>> {
  const outcomes = new Tallies<Outcome>();
  const store = storeOf(history.cluster);
  const later = new LaterDeletions(history, snapshotRevision, (key) => changes.has(key));
  let deleted: ReadonlySet<string> = new Set();
  let readMs = Number.NEGATIVE_INFINITY;

  for (const change of changes) {
    if (!isChosen(change, choices)) {
      outcomes.add(change.obstacle!, change);
      continue;
    }

    const isCreation = change.modRevision === 0;
    if (isCreation && performance.now() - readMs > DELETIONS_EVERY_MS) {
      deleted = await later.untilNow();
      readMs = performance.now();
    }

    const outcome = isCreation && deleted.has(latin1Text(change.key)) ? "conflict" : await writeOnce(change, store);
    outcomes.add(outcome, change);
    if (outcome !== "applied" && outcome !== "already") printLine(lineOf(change, outcome, false));
  }
  return outcomes;
}

function leftOf(outcomes: Tallies<Outcome>, auth: readonly AuthDifference[]): string[] {
  const clause = (reason: Reason, text: string): string[] => {
    return outcomes.has(reason) ? [`${counted(outcomes.count(reason))} ${text}`] : [];
  };
  return [
    ...clause("conflict", "in conflict (--overwrite takes the copy's side)"),
    ...clause("missing", "that the cluster may have deleted (--create-missing or --overwrite creates such keys)"),
    ...clause("extra", 'that only the cluster has (no flag deletes such keys; "quorate del" does)'),
    ...clause("too-large", "too large for the cluster"),
    ...(auth.length === 0
      ? []
      : [`${counted(auth.length, "difference")} of users and roles (repeat the changes that you want by hand)`]),
  ];
}
