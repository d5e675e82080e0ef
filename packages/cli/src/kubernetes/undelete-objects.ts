/**
 * `quorate undelete` for Kubernetes' objects. With --kubectl it creates them through the API server. With `-w yaml` it
 * changes nothing: stdout has only the objects, and stderr says what comes back, what does not, and what is left to do.
 */
import { yamlOf } from "@quorate/kubernetes/decoding/yaml";
import type { Deletion, Version } from "@quorate/kubernetes/recovery/deletion-history";
import { LAST_APPLIED, remove } from "@quorate/kubernetes/recovery/object-fields";
import type { CreateStep, Plan, UpdateStep } from "@quorate/kubernetes/recovery/plan";
import { planRecovery } from "@quorate/kubernetes/recovery/recovery-plan";
import type { Selection } from "@quorate/kubernetes/recovery/selection";
import { definitionOf } from "@quorate/kubernetes/recovery/storage-keys";
import { printable } from "@quorate/platform/terminal-text";
import { CommandError, UsageError } from "../command/errors.ts";
import { bytesOf, rangeOfPrefix } from "../command/input-parsing.ts";
import { failIfInDoubt, refuseIfInDoubt } from "../desired-state/doubts.ts";
import { periodFlags, undeleteCommandLine } from "../desired-state/undelete-report.ts";
import { gapText } from "../history/backup-reader.ts";
import { ExternalSorter } from "../history/external-sort.ts";
import { type HistoryReader, withHistoryReader } from "../history/history-reader.ts";
import { hidesChanges, type Past, type VisitPast, visitPast } from "../history/past-revisions.ts";
import { mayShowValues } from "../history/stored-values.ts";
import { type Boundaries, boundariesOf, type Period, periodText, positionInPeriod } from "../history/time-range.ts";
import { type Decoder, decoderOf } from "../object-decoding/object-decoder.ts";
import { counted, type Output } from "../session/output-format.ts";
import type { Session } from "../session/session.ts";
import {
  applyThroughKubectl,
  doubtsAboutObjects,
  type Invocation,
  type Proposal,
  resumeCommandLine,
  selectionOf,
} from "./kubectl-run.ts";
import { creationLines, planLines } from "./plan-report.ts";

/** The `source` of the rows that the member has now. */
const SORTED_LAST = 1;
/** `kubectl apply` copies an object into an annotation, as JSON, and the annotations may have 256 KiB. */
const LARGE_CHARACTERS = 200_000;

interface Task extends Invocation {
  /** Null if no member answers. */
  readonly reader: HistoryReader | null;
  readonly output: Output;
  readonly selection: Selection;
  readonly boundaries: Boundaries;
  readonly decode: Decoder;
}

/** Rejects with CommandError if something that was asked for is missing. */
export async function undeleteObjects(session: Session, prefix: string): Promise<void> {
  const typed = session.values;
  const selection = selectionOf(prefix, typed);
  const forKeys = ["by", "leased"].find((name) => typed.isSet(name));
  if (forKeys !== undefined) throw new UsageError(`--${forKeys} is not for -w yaml or --kubectl`);

  const boundaries = boundariesOf(typed, Date.now());
  const decode = await decoderOf(session);

  await withHistoryReader(session, rangeOfPrefix(bytesOf(selection.root)), async (reader, output) => {
    const task = { session, typed, reader, output, prefix, selection, boundaries, decode };
    if (!typed.isTrue("kubectl")) return printObjects(task, await propose(task));
    if (reader === null) throw new CommandError("nothing was changed, because that needs a running member");

    await applyThroughKubectl({ ...task, reader }, () => propose(task));
  });
}

async function propose(task: Task): Promise<Proposal> {
  const { typed } = task;
  const { plan, past } = await planOf(task);
  const creations = plan.steps.filter((step) => step.action === "create");

  const undated = creations.filter(({ deletion }) => mayBeOutside(deletion, past.narrowedPeriod));
  for (const { place } of undated) {
    plan.lack(place, "its deletion has no recorded time, and may be outside the period. Give --since a revision");
  }

  // A gap that ends before the selected object's or namespace's deletion began cannot affect the plan.
  const gaps = past.gaps.filter((gap) => hidesChanges(gap) && gap.until >= plan.firstRelevantRevision);
  const uncovered = gaps.map(gapText);
  if (past.unknownEnd !== null) uncovered.push(past.unknownEnd);

  const isNothingFound = plan.steps.length === 0 && plan.leftOut.size === 0;
  const hint = isNothingFound ? ". The prefix matches whole names" : "";
  const lines = [
    `To bring back: ${counted(creations.length, "object")}, deleted ${periodText(past.period)}${hint}`,
    ...creationLines(creations),
    ...planLines(plan, { isComplete: typed.isTrue("list"), hasValues: mayShowValues(task.session) }),
    ...encryptedLines(plan.encrypted, task),
    ...uncovered,
  ];

  const doubts = [...(await past.doubtsAboutOrigin()), ...doubtsAboutObjects(plan)];
  if (uncovered.length > 0) doubts.push("the history does not cover the period");
  return { plan, lines, doubts, resumeCommand: resumeCommandLine(task, "undelete", periodFlags(past.period)) };
}

async function planOf(task: Task): Promise<{ plan: Plan; past: Past }> {
  const { session, reader, output, selection, boundaries, decode } = task;
  const versions = new ExternalSorter<Version["tag"]>(
    (a, b) => Buffer.compare(a.key, b.key) || a.source - b.source || a.modRevision - b.modRevision,
  );

  try {
    let isEmpty = true;
    let isAnySelected = false;
    const isNeeded = selection.newVersionFilter();
    const visit: VisitPast = (record, stamp, isInPeriod) => {
      isEmpty = false;
      isAnySelected ||= selection.hasKey(record.key);
      if (isNeeded(record)) versions.add(record, isInPeriod ? "inside" : "outside", 0, stamp);
    };

    const range = rangeOfPrefix(bytesOf(selection.root));
    const past = await visitPast(session, { reader, range, boundaries }, visit, output);
    if (isEmpty && past.uncovered.length === 0) {
      throw new CommandError(`no API server has stored anything under ${selection.root}`);
    }

    // With -w yaml, an empty output is the answer.
    const isProbablyMistyped = !isAnySelected && past.uncovered.length === 0;
    if (isProbablyMistyped && task.typed.isTrue("kubectl")) throw noSuchObject(selection);

    // A backup from before a restore or rebuild may have deleted a key at a higher revision than it has now.
    if (reader !== null && past.source !== null) {
      const isNeededNow = selection.newVersionFilter();
      const { revision } = await reader.header();
      for await (const records of reader.keysAt(revision)) {
        for (const record of records.filter(isNeededNow)) versions.add(record, "outside", SORTED_LAST);
      }
    }

    return { plan: planRecovery(selection, versions, decode), past };
  } finally {
    versions.close();
  }
}

function noSuchObject({ root }: Selection): CommandError {
  const message = "nothing was changed, because no such object exists or was deleted in that period";
  const hint = `a key has whole names, and may differ from kubectl's, as in ${root}services/specs/NAMESPACE/NAME. With the prefix ${root} and --dry-run, the plan lists what was deleted`;
  return new CommandError(message, { cause: new Error(printable(hint)) });
}

/** True if the deletion counts as in the period only because it has no time, as when etcd has made it. */
function mayBeOutside({ timeMs, isEndUndated, firstRevision, lastRevision }: Deletion, period: Period): boolean {
  const positions = [firstRevision, lastRevision].map((revision) => positionInPeriod(period, revision, undefined));
  const isUndated = timeMs === 0 && isEndUndated === true;
  return isUndated && positions.includes("unsure") && !positions.includes("inside");
}

function printObjects({ session, typed, reader, output }: Task, { plan, lines, doubts }: Proposal): void {
  const steps = plan.steps.filter((step) => step.action === "create" || step.action === "update");
  const documents = steps.map(documentOf);

  const report = [...lines, ...kubectlLines(steps, documents)];
  if (reader === null) report.push("No member answers, so kubectl may overwrite objects that are newer than --from.");
  output.notice(report.map(printable).join("\n"));

  if (!typed.isTrue("dry-run")) {
    // In a pipe, kubectl applies the output before anybody has read a warning. --yes prints it, but accepts no doubt.
    const unseen = reader === null ? ["no member says which objects exist"] : [];
    if (!typed.isTrue("yes")) refuseIfInDoubt(typed, [...doubts, ...unseen]);

    session.io.keepOutPrivate?.();
    for (const document of documents) session.io.out(Buffer.from(document));
  }

  failIfInDoubt(typed, doubts);
}

function documentOf(step: CreateStep | UpdateStep): string {
  const object = structuredClone(step.object);
  // kubectl would replace it with the whole document.
  remove(object.metadata.annotations, LAST_APPLIED);
  // The API server then rejects the change if the object has changed since, as when a file is applied twice.
  if (step.action === "update") object.metadata.resourceVersion = step.present.metadata.resourceVersion!;

  return `---\n${yamlOf(object)}`;
}

/** Says what one plain `kubectl apply` cannot do. */
function kubectlLines(steps: readonly (CreateStep | UpdateStep)[], documents: readonly string[]): string[] {
  const definitions = new Set(steps.map(({ place }) => definitionOf(place)));
  const lines: string[] = [];

  for (const [i, { place }] of steps.entries()) {
    const { path, resource } = place;
    const document = documents[i]!;

    // kubectl looks up all kinds before it creates anything.
    if (definitions.has(path)) lines.push(`${path}: kubectl rejects its objects at first. Run the same command again.`);

    // Plain apply drops null values, which have a meaning in some custom resources.
    const hasNull = resource.includes(".") && /(?<!creationTimestamp): null$/m.test(document);
    if (hasNull || document.length > LARGE_CHARACTERS) {
      lines.push(`${path}: it is large or has a null, so use kubectl apply --server-side --force-conflicts -f -`);
    }
  }

  if (steps.length > 0)
    lines.push("kubectl apply loses who manages each field, which Helm needs. --kubectl keeps that.");
  return lines;
}

/**
 * A value that only a KMS can decrypt is still valid under its old key. Only Secrets and ConfigMaps are put back that
 * way, because other objects often have a deletionTimestamp in their last value, which nobody could see.
 */
function encryptedLines(deletions: readonly Deletion[], { selection, prefix, typed }: Task): string[] {
  const spans = new Map<string, { first: number; last: number }>();
  for (const { key, lastRevision } of deletions) {
    const { resource, namespace } = key.place;
    if (resource !== "secrets" && resource !== "configmaps") continue;

    const directory = `${selection.root}${resource}/${namespace}/`;
    const narrowest = prefix.startsWith(directory) ? prefix : directory;
    const span = spans.get(narrowest) ?? { first: lastRevision, last: lastRevision };
    spans.set(narrowest, { first: Math.min(span.first, lastRevision), last: Math.max(span.last, lastRevision) });
  }
  if (spans.size === 0) return [];

  const commands = [...spans].map(([each, { first, last }]) =>
    undeleteCommandLine(typed, [each, "--revision", `${first}-${last}`, "--allow-incomplete"]),
  );
  return [
    "Without the API server's keys, as with a KMS, put the encrypted values back unchanged, after the other objects:",
    ...commands.map((command) => `  ${command}`),
    "Kubernetes deletes those again that have a deleted owner or a deletionTimestamp, or are tokens of a deleted account.",
  ];
}
