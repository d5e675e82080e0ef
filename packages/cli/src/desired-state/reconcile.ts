/**
 * The common part of `import` and `revert`:
 *
 *     desired state ──┐
 *     current keys ───┴─▶ plan ─▶ diff ─▶ question ─▶ one transaction, or several ─▶ the command that takes it back
 */

import { guardOf, Plan, PlanGuard, Tallies, type WriteOutcome } from "@quorate/changes";
import { CompactedError } from "@quorate/client";
import { methods } from "@quorate/client/cluster";
import { printable } from "@quorate/platform/terminal-text";
import { CONFIRMATION_FLAGS, confirmPlan, exitCodeFlag } from "../command/confirmation.ts";
import { CommandError, EXIT } from "../command/errors.ts";
import type { Flag } from "../command/flags.ts";
import { type FlagValues, flag } from "../command/flags.ts";
import { byKeyAndRevision, ExternalSorter, type Version } from "../history/external-sort.ts";
import { type HistoryReader, isTxnTooLarge, retryIfCompacted } from "../history/history-reader.ts";
import { mayShowValues, VALUES_FLAG } from "../history/stored-values.ts";
import { counted, displayText, type Output } from "../session/output-format.ts";
import type { Session } from "../session/session.ts";
import { ALLOW_INCOMPLETE_FLAG, failIfInDoubt, refuseIfInDoubt } from "./doubts.ts";
import { refuseKubernetesObject, refuseKubernetesPrefix } from "./kubernetes-guard.ts";
import { showDiff } from "./plan-diff.ts";
import { ALL_KEYS_FLAG, isOpenEnded, placeText } from "./prefix-operand.ts";
import { undoCommand, undoLines } from "./undo-command.ts";
import { isRefusal, runWrites, type WriteRun } from "./write-run.ts";

export const PLAN_FLAGS: readonly Flag[] = [
  ...CONFIRMATION_FLAGS,
  ALLOW_INCOMPLETE_FLAG,
  exitCodeFlag("key"),
  flag("list", "bool", "show the whole diff, however long", "false"),
  VALUES_FLAG,
  flag("keys-only", "bool", "show no values in the diff, even on a terminal", "false"),
  ALL_KEYS_FLAG,
];

export interface Reconciliation {
  readonly session: Session;
  /** The flags without the environment's. */
  readonly typed: FlagValues;
  /** Its range is that of `prefix`. */
  readonly reader: HistoryReader;
  readonly output: Output;
  readonly prefix: Uint8Array;
  /** Returns the desired keys in ascending order. May be called again. */
  desired(): Iterable<Version>;
  readonly prunes: boolean;
  /** True for the keys of the recipes' state, if those that exist are to be left alone. */
  readonly spares?: (key: Uint8Array) => boolean;
  /** Throws CommandError if the plan shows that the desired state is a mistake. */
  checkPlan?(plan: Plan): void;
  /** Printable sentences that say where the desired state comes from. */
  readonly notes: readonly string[];
  /** Why the desired state may be the wrong one (doubts.ts). */
  readonly doubts: readonly string[];
  /** A sentence that says how to finish after an interruption. */
  readonly resumeHint: string;
}

/** The default of --max-request-bytes, less the header of a Raft entry. Members do not tell their limit. */
const ATOMIC_BYTES_MAX = 1.5 * 1024 * 1024 - 1024;

const REFUSED = "nothing was changed, because keys were written since the plan";

const FAILURES: Readonly<Partial<Record<WriteOutcome, string>>> = {
  conflict: "Written since the plan",
  "too-large": "Too large for the members' --max-request-bytes",
};

/** Rejects with CommandError or StoreError unless the prefix ends up as desired, or this is a dry run. */
export async function reconcile(task: Reconciliation): Promise<void> {
  const { session, reader, prefix } = task;
  await refuseKubernetesPrefix(reader, prefix);

  const plan = await planNow(task);
  try {
    task.checkPlan?.(plan);

    const isAtomic = await fitsOneTransaction(plan, reader);
    showPlan(task, plan, isAtomic);

    const hasDrift = plan.changeCount + plan.counts.blocked > 0;
    if (session.values.isTrue("exit-code") && hasDrift) throw new CommandError("", { code: EXIT.drift });
    if (session.values.isTrue("dry-run")) return;

    refuseIfInDoubt(session.values, task.doubts);
    if (plan.changeCount > 0) await apply(task, plan, isAtomic);

    const { blocked } = plan.counts;
    failIfInDoubt(session.values, blocked === 0 ? [] : [`not written because of a lease: ${counted(blocked)}`]);
  } finally {
    plan.close();
  }
}

/** Plans for the keys at `revision`, or for the current ones if that is compacted. */
async function planAt(task: Reconciliation, revision: number): Promise<Plan> {
  try {
    return await compareAt(task, revision);
  } catch (error) {
    if (error instanceof CompactedError) return planNow(task);
    throw error;
  }
}

function planNow(task: Reconciliation): Promise<Plan> {
  return retryIfCompacted(task.output, async () => compareAt(task, (await task.reader.header()).revision));
}

function compareAt({ reader, desired, prunes, spares, output }: Reconciliation, revision: number): Promise<Plan> {
  const count = output.counter("comparing");
  return Plan.of(desired(), reader.keysAt(revision), {
    revision,
    prunes,
    spares,
    newList: () => new ExternalSorter(byKeyAndRevision),
    inspect(wanted, current) {
      refuseKubernetesObject(wanted);
      refuseKubernetesObject(current);
      count();
    },
  });
}

/** Tests the members' --max-txn-ops with a transaction that only has the compares. */
async function fitsOneTransaction(plan: Plan, { cluster }: HistoryReader): Promise<boolean> {
  if (plan.changeCount <= 1) return true;
  if (plan.requestBytes > ATOMIC_BYTES_MAX) return false;

  try {
    await cluster.call(methods.txn, { compare: Array.from(plan.list("create", "update", "delete"), guardOf) });
    return true;
  } catch (error) {
    if (isTxnTooLarge(error)) return false;
    throw error;
  }
}

function showPlan(task: Reconciliation, plan: Plan, isAtomic: boolean): void {
  const { session, prefix, output, notes, prunes } = task;
  const { values } = session;
  const { counts } = plan;
  const hasValues = !values.isTrue("keys-only") && mayShowValues(session);
  if (hasValues) session.io.keepOutPrivate?.();
  showDiff(plan, { isComplete: values.isTrue("list"), hasValues }, output);
  if (output.isJson) output.json([{ plan: { ...counts, spared: counts.spared || undefined }, atomic: isAtomic }]);

  const lines = [...notes, ...task.doubts.map((doubt) => `Doubtful: ${doubt}.`)];
  if (counts.extra > 0) lines.push(`Not in the input, and kept without --prune: ${counted(counts.extra)}.`);
  if (counts.spared > 0) lines.push(`Left alone as the state of recipes, under __NAME/: ${counted(counts.spared)}.`);
  if (prunes && isOpenEnded(prefix)) lines.push(`The prefix also matches longer names than ${displayText(prefix)}.`);

  const where = `${placeText(prefix)} at ${printable(values.text("endpoints"))}`;
  const nothing = counts.blocked === 0 ? "Nothing to change" : "Only keys with a lease differ";
  if (plan.changeCount === 0) return output.sentences([...lines, `${nothing} ${where}.`]);

  const totals = [
    `${counts.create.toLocaleString("en-US")} to create`,
    `${counts.update.toLocaleString("en-US")} to change`,
    `${counts.delete.toLocaleString("en-US")} to delete`,
    `${counts.same.toLocaleString("en-US")} unchanged`,
  ];
  lines.push(`Plan ${where}: ${totals.join(", ")}.`);
  lines.push(isAtomic ? "It is applied in one transaction." : notAtomicText(task));
  output.sentences(["", ...lines]);
}

function notAtomicText({ resumeHint }: Reconciliation): string {
  const clause = resumeHint.charAt(0).toLowerCase() + resumeHint.slice(1);
  return `It is too large for one transaction, so clients see it in parts. If it is interrupted halfway, ${clause}`;
}

async function apply(task: Reconciliation, plan: Plan, isAtomic: boolean): Promise<void> {
  const { session, reader, output, resumeHint } = task;
  await confirmPlan(session.values, session.io);

  // Unlike the plan's revision, this one keeps what others have written during the question.
  const { revision } = await reader.header();
  const undo = undoCommand(task.prefix, revision, task.typed, session.io.environment);

  const guard = new PlanGuard(plan, { range: reader.range, planAt: (each) => planAt(task, each) });
  await guard.checkBeforeWriting(revision);
  if (guard.isOutdated) {
    showResult(guard.differences, null, output);
    throw outdatedError(REFUSED);
  }
  if (!isAtomic) output.sentences([`Writing after revision ${revision}.`]);

  const done = new Tallies<WriteOutcome>();
  const run: WriteRun = {
    cluster: reader.cluster,
    output,
    resumeHint,
    settled: (change, outcome) => done.add(outcome, change),
    state: () => `applied ${done.count("applied").toLocaleString("en-US")} of ${counted(plan.changeCount, "change")}`,
  };
  const outcome = await runWrites(run, (target) => guard.write(target, isAtomic)).catch((error: unknown) => {
    const wasRefusedAll = isRefusal(error) && !done.has("applied");
    showResult(done, wasRefusedAll ? null : undo, output);
    throw error;
  });

  if (outcome === "too-large") {
    output.sentences(["The members' --max-request-bytes is below the default.", notAtomicText(task)]);
    return apply(task, plan, false);
  }

  const mayHaveWritten = outcome === "unknown" || done.count("applied") > 0;
  if (guard.isOutdated) done.set("conflict", guard.differences.get("conflict")!);
  showResult(done, mayHaveWritten ? undo : null, output);

  if (outcome === "unknown") {
    throw outdatedError("the transaction may have been applied: its response was lost, and keys were written since");
  }
  if (done.has("conflict") && !mayHaveWritten) throw outdatedError(REFUSED);

  const leftCount = plan.changeCount - done.count("applied") - done.count("already");
  if (leftCount > 0) {
    const message = `not applied: ${counted(leftCount, "change")}`;
    throw done.has("conflict") ? outdatedError(message) : new CommandError(message);
  }
  if (guard.isOutdated) throw outdatedError("the plan was applied, but somebody else has written at the same time");
}

function outdatedError(message: string): CommandError {
  const cause = new Error("a rerun shows a new plan, which may overwrite what was written since");
  return new CommandError(message, { cause });
}

function showResult(done: Tallies<WriteOutcome>, undo: string | null, output: Output): void {
  for (const [outcome, { count, examples }] of done) {
    const failure = FAILURES[outcome];
    if (failure === undefined) continue;

    output.sentences([`${failure}: ${counted(count)}`, ...examples.map(({ key }) => `  ${displayText(key)}`)]);
  }
  if (output.isJson) return output.json([{ done: done.counts, undo }]);

  if (done.has("already")) output.lines([`Somebody else has applied ${counted(done.count("already"), "change")}.`]);
  if (done.has("applied")) output.lines([`Applied ${counted(done.count("applied"), "change")}.`]);
  if (undo !== null) output.lines(undoLines(undo));
}
