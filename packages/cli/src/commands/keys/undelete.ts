/**
 * `quorate undelete PREFIX --since …`: builds a plan (undelete-plan.ts), prints it (undelete-report.ts), asks for
 * confirmation, and applies it (packages/changes). With `-w yaml` it is kubernetes/undelete-objects.ts.
 */

import { Tallies, type WriteOutcome, writeChanges } from "@quorate/changes";
import { CompactedError } from "@quorate/client";
import { latin1Text } from "@quorate/platform/bytes";
import { CONFIRMATION_FLAGS, confirmPlan } from "../../command/confirmation.ts";
import { CommandError, UsageError } from "../../command/errors.ts";
import { type FlagValues, flag } from "../../command/flags.ts";
import { rangeOfPrefix } from "../../command/input-parsing.ts";
import { ALLOW_INCOMPLETE_FLAG, acceptsDoubts, failIfInDoubt, refuseIfInDoubt } from "../../desired-state/doubts.ts";
import { isKubernetesObject } from "../../desired-state/kubernetes-guard.ts";
import { ALL_KEYS_FLAG, placeText, prefixOf } from "../../desired-state/prefix-operand.ts";
import { type KeyOutcome, LEASED, outcomeOfEndedLease } from "../../desired-state/undelete-outcome.ts";
import {
  keysToRestore,
  type Plan,
  planOf,
  type UndeleteOptions,
  withRefusals,
} from "../../desired-state/undelete-plan.ts";
import {
  doubtsOf,
  listKeys,
  noticeOmissions,
  objectAdvice,
  type Result,
  reportJson,
  resumeHint,
  showPlan,
  showResult,
} from "../../desired-state/undelete-report.ts";
import { commonLevel, undoCommand, undoLines } from "../../desired-state/undo-command.ts";
import { runWrites, type WriteRun } from "../../desired-state/write-run.ts";
import { noticeUnusedSource, SOURCE_FLAGS } from "../../history/backup-selection.ts";
import { type HistoryReader, retryIfCompacted, withHistoryReader } from "../../history/history-reader.ts";
import { LaterDeletions } from "../../history/later-deletions.ts";
import { boundariesOf, PERIOD_FLAGS } from "../../history/time-range.ts";
import { KUBECTL_FLAGS, refuseWithoutKubectl } from "../../object-decoding/object-flags.ts";
import { counted, displayText, type Output } from "../../session/output-format.ts";
import type { Session } from "../../session/session.ts";
import type { CtlCommand } from "../../session/session-command.ts";

export const undelete: CtlCommand = {
  name: "undelete",
  outputPolicy: "outlive-reader",
  writesYaml: true,
  operands: "<prefix> --since <time>",
  summary: "Shows who deleted keys and when, and puts them back",
  description: `Shows what was deleted under a prefix, when and by whom, and which of those keys somebody has
written since. Then it asks, and puts the others back with their last values, in the order in which
they were created. It never overwrites a key, so it may be stopped and run again. To take back changed
and created keys too, use "quorate revert".

Where the history is compacted it reads the members' backups and increments, or those that --from names.
Encrypted backups need --identity. A key whose last value or time of deletion they cannot show is held back,
and the command fails. --allow-incomplete puts it back too.

What was deleted through Kubernetes must come back through its API server. --kubectl does that, with
your kubectl and kubeconfig (docs/guides/undelete-kubernetes.md). -w yaml only prints the objects.`,
  examples: `quorate undelete app/ --since 1d --dry-run    # who deleted them?
quorate undelete app/ --since 02:00
quorate undelete app/ --revision 5120         # only this deletion
quorate undelete app/ --since 1h --by deploy  # only this user's
quorate undelete app/ --since yesterday --from snapshot.db
quorate undelete /registry/ --namespace shop --since 2h --kubectl`,
  flags: [
    ...PERIOD_FLAGS,
    ...CONFIRMATION_FLAGS,
    ALLOW_INCOMPLETE_FLAG,
    flag("by", "string", "only what this user, or the client at this address, has deleted"),
    {
      ...flag(
        "leased",
        "string",
        "which keys with a lease to put back: none, living (the lease is still alive), or all",
        "living",
      ),
      choices: LEASED,
    },
    ...SOURCE_FLAGS,
    ...KUBECTL_FLAGS,
    flag("list", "bool", "list every key with what becomes of it", "false"),
    ALL_KEYS_FLAG,
  ],
  async run(session, operands) {
    const prefix = prefixOf(session.values, operands, "undelete takes one prefix");
    const typed = session.values;
    const options = { ...optionsOf(session.values), range: rangeOfPrefix(prefix) };
    const format = typed.isSet("write-out") ? typed.text("write-out") : session.io.environment.ETCDCTL_WRITE_OUT;
    refuseWithoutKubectl(typed, "kube-context");
    if (format === "yaml" || typed.isTrue("kubectl"))
      return (await import("../../kubernetes/undelete-objects.ts")).undeleteObjects(session, operands[0] ?? "");
    if (typed.isSet("namespace")) throw new UsageError("--namespace needs -w yaml or --kubectl");
    await withHistoryReader(session, options.range, async (reader, output) => {
      let plan = await retryIfCompacted(output, () => planOf(session, reader, options, output));
      try {
        // All keys of an API server begin with a slash.
        if (prefix.length === 0 || operands[0]!.startsWith("/")) {
          const { refuseBeingDeleted } = await import("../../kubernetes/being-deleted.ts");
          plan = await refuseBeingDeleted(session, reader, plan);
        }
        if (plan.backups === null) await noticeUnusedSource(session, output);
        const subject = `${placeText(prefix)}${options.by === null ? "" : ` by ${displayText(options.by)}`}`;
        if (session.values.isTrue("list")) listKeys(plan, output);
        if (output.isJson) noticeOmissions(plan, output);
        else await showPlan(reader, plan, subject, output);
        if (plan.tallies.has("being-deleted")) output.notice(objectAdvice(typed, operands[0] ?? "", plan));
        if (reader !== null) return await finish({ session, typed, reader, output, prefix }, plan);
        if (output.isJson) output.json([reportJson(plan, null)]);
        if (session.values.isTrue("dry-run")) return;
        throw new CommandError("nothing was put back, because that needs a running member");
      } finally {
        plan.keys.close();
      }
    });
  },
};

function optionsOf(values: FlagValues): Omit<UndeleteOptions, "range"> {
  const leased = LEASED.find((each) => each === values.text("leased"));
  if (leased === undefined) throw new UsageError(`--leased takes ${LEASED.join(", ")}`);
  for (const name of ["by", "from"])
    if (values.isSet(name) && values.text(name) === "") throw new UsageError(`--${name} is empty`);
  const by = values.isSet("by") ? values.text("by") : null;
  return { boundaries: boundariesOf(values, Date.now()), by, leased, acceptsDoubts: acceptsDoubts(values) };
}

interface Task {
  readonly session: Session;
  /** The flags without the environment's. */
  readonly typed: FlagValues;
  readonly reader: HistoryReader;
  readonly output: Output;
  readonly prefix: Uint8Array;
}

/**
 * Asks for confirmation and restores the keys. Rejects with CommandError if the command did less than was requested.
 */
async function finish(task: Task, shown: Plan): Promise<void> {
  const { session, reader, output } = task;
  let plan = shown;
  let result: Result | null = null;
  try {
    const count = plan.tallies.count("put-back");
    if (output.isJson && count > 0) session.notice(`To put back: ${counted(count)}`);

    const approved = count === 0 || session.values.isTrue("dry-run") ? null : await approve(task, shown);
    if (approved !== null) {
      plan = approved;
      const goneCount = count - plan.tallies.count("put-back");
      if (goneCount > 0) output.notice(`Left alone: ${counted(goneCount)} written and deleted again since the plan`);

      result = { done: new Tallies(), undo: null };
      await applyPlan(task, plan, result);
    }
  } catch (error) {
    if (result?.undo && !output.isJson) output.lines(undoLines(result.undo));
    throw error;
  } finally {
    if (plan !== shown) plan.keys.close();
    if (output.isJson) output.json([reportJson(plan, result)]);
  }
  if (result !== null && !output.isJson) await showResult(reader, result, output);

  const tooLarge = result?.done.count("too-large") ?? 0;
  if (tooLarge > 0) throw new CommandError(`too large to put back: ${counted(tooLarge)}`);

  const { values } = session;
  if (!values.isTrue("dry-run")) failIfInDoubt(values, doubtsOf(plan, result, values.text("from") !== "none"));
}

/** Asks, and resolves with the plan as far as it still holds, which replaces `shown`. Rejects with CommandError or StoreError. */
async function approve({ session, reader }: Task, shown: Plan): Promise<Plan> {
  const later = new LaterDeletions(reader, shown.historyRevision);
  try {
    // After a compaction during the question, the plan may have the only copy of the values.
    await later.watch();
    await confirmPlan(session.values, session.io);

    const deleted = await later.untilNow();
    if (deleted.size === 0) return shown;
    return withRefusals(shown, ({ key }) => (deleted.has(latin1Text(key)) ? "written-since" : "put-back"));
  } catch (error) {
    if (!(error instanceof CompactedError)) throw error;

    refuseIfInDoubt(session.values, ["the changes since the plan were compacted before they could be read"]);
    return shown;
  } finally {
    later.close();
  }
}

const OUTCOMES: Readonly<Record<Exclude<WriteOutcome, "lease-ended">, KeyOutcome>> = {
  applied: "put-back",
  already: "back-already",
  conflict: "written-since",
  "too-large": "too-large",
};

/** Restores the keys, and records each outcome in `result`. Rejects like `runWrites`. */
async function applyPlan({ session, typed, reader, output, prefix }: Task, plan: Plan, result: Result): Promise<void> {
  const { revision } = await reader.header();
  // `revert` refuses the root if Kubernetes' keys are under it.
  const isRoot = prefix.length === 0 || (prefix.length === 1 && prefix[0] === "/".charCodeAt(0));
  const undo = undoCommand(isRoot ? commonLevel(keysToRestore(plan)) : prefix, revision, typed, session.io.environment);

  const { done } = result;
  const total = counted(plan.tallies.count("put-back"));
  const run: WriteRun = {
    cluster: reader.cluster,
    output,
    resumeHint: resumeHint(session.values, plan.period),
    settled(change, outcome) {
      done.add(outcome === "lease-ended" ? outcomeOfEndedLease(change.lease) : OUTCOMES[outcome], change);

      const canBeReverted = outcome === "applied" && change.lease === 0n && !isKubernetesObject(change);
      if (canBeReverted) result.undo = undo;
    },
    state: () => `${done.count("put-back").toLocaleString("en-US")} of ${total} are back`,
  };

  // One transaction would give all keys the same create revision, and so lose the order of a queue.
  await runWrites(run, (target) => writeChanges(keysToRestore(plan), target, "creation"));
}
