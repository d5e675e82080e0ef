/**
 * `quorate access apply`, after the file is read. It goes the way of `import` (desired-state/reconcile.ts):
 *
 *     wanted ──┐
 *     current ─┴─▶ plan ─▶ can the members enforce it? ─▶ diff ─▶ question ─▶ the steps, one by one ─▶ compare again
 */
import { type Access, type AccessPlan, AccessRefusal, planAccess, ROOT, type Step } from "@quorate/changes/access";
import { type Cluster, pause } from "@quorate/client/cluster";
import { printable } from "@quorate/platform/terminal-text";
import { confirmPlan } from "../command/confirmation.ts";
import { CommandError, EXIT } from "../command/errors.ts";
import { stopSignal } from "../command/signals.ts";
import { stoppedText } from "../desired-state/write-run.ts";
import { counted, type Output } from "../session/output-format.ts";
import type { Session } from "../session/session.ts";
import { type ClusterAccess, callerName, callStep, readAuthRevision, readClusterAccess } from "./cluster-access.ts";
import { type Enforcement, type Measure, requireEnforcement } from "./enforcement.ts";
import { authOffNote, type Counts, planNotes, refusalError, showAccessDiff, suspensionNotes } from "./plan-text.ts";

export interface AccessTask {
  readonly session: Session;
  readonly output: Output;
  readonly wanted: Access;
  readonly prunes: boolean;
}

const LIMITS: Measure = { noun: "limits", alternative: "leave the limits out" };
const UNCHECKED: Enforcement = { notes: [], quotaBytes: Infinity };
/** Each step makes signed tokens old, and fails the writes that it overtakes. A long plan pauses to let their retries through. */
const BURST_MS = 1000;
const PAUSE_MS = 250;
const RESUME_HINT = "A rerun finishes it.";
const RERUN_HINT = "a rerun shows a new plan, which may overwrite what was changed since";

/** Rejects with CommandError or StoreError unless the users and roles end up as wanted, or this is a dry run. */
export async function applyAccess(task: AccessTask): Promise<void> {
  const { session, output } = task;
  const cluster = await session.connect();
  const stored = await readClusterAccess(cluster);
  const plan = await planFor(task, stored);
  const enforcement = plan.setsLimit ? await requireEnforcement(session, LIMITS) : UNCHECKED;

  const counts = showAccessDiff(plan, output);
  const changeCount = counts.create + counts.update + counts.delete;
  output.sentences([
    ...(changeCount > 0 ? [""] : []),
    ...planNotes(plan, enforcement.quotaBytes),
    ...enforcement.notes,
    ...suspensionNotes(stored),
    ...(stored.isAuthEnabled ? [] : [authOffNote(plan.result.users.has(ROOT))]),
    summarize(counts, printable(session.values.text("endpoints"))),
  ]);
  if (changeCount === 0) return;
  if (session.values.isTrue("exit-code")) throw new CommandError("", { code: EXIT.drift });
  if (!(await confirmPlan(session.values, session.io))) return;

  if ((await readAuthRevision(cluster)) !== stored.authRevision) {
    throw new CommandError("nothing was changed, because users or roles were changed since the plan", {
      hint: RERUN_HINT,
    });
  }
  await runSteps(cluster, plan.steps, output);

  if (output.isJson) output.json([{ done: { applied: changeCount } }]);
  else output.lines([`Applied ${counted(changeCount, "change")}.`]);
  if (plan.users.some(({ before }) => before === null)) {
    output.sentences([
      "A new user logs in with a file from `quorate cluster client NAME`, or after `quorate ctl user passwd NAME`.",
    ]);
  }

  const left = await planFor(task, await readClusterAccess(cluster));
  if (left.steps.length > 0) {
    throw new CommandError("the plan was applied, but somebody else has changed users or roles at the same time", {
      hint: RERUN_HINT,
    });
  }
}

async function planFor({ session, wanted, prunes }: AccessTask, stored: ClusterAccess): Promise<AccessPlan> {
  const caller = await callerName(session);
  const possibleCallers = caller === null ? [...stored.users.keys()] : [caller];
  try {
    return planAccess(wanted, stored, { prunes, callers: stored.isAuthEnabled ? possibleCallers : [] });
  } catch (error) {
    throw error instanceof AccessRefusal ? refusalError(error, caller !== null) : error;
  }
}

function summarize(counts: Counts, endpoints: string): string {
  if (counts.create + counts.update + counts.delete === 0)
    return `Nothing to change in the users and roles at ${endpoints}.`;

  const totals = [
    `${counts.create.toLocaleString("en-US")} to create`,
    `${counts.update.toLocaleString("en-US")} to change`,
    `${counts.delete.toLocaleString("en-US")} to delete`,
    `${counts.same.toLocaleString("en-US")} unchanged`,
  ];
  return `Plan for the users and roles at ${endpoints}: ${totals.join(", ")}.`;
}

/** A step is sent only when the one before it is known to be applied, because their order is what makes them safe. */
async function runSteps(cluster: Cluster, steps: readonly Step[], output: Output): Promise<void> {
  using stop = stopSignal({ memory: output.memory });
  const { clock, timers } = cluster.platform;
  let burstEndMs = clock.monotonicMs() + BURST_MS;
  for (const [doneCount, step] of steps.entries()) {
    if (clock.monotonicMs() > burstEndMs) {
      await pause(timers, PAUSE_MS);
      burstEndMs = clock.monotonicMs() + BURST_MS;
    }

    const state = (): string => `made ${doneCount.toLocaleString("en-US")} of ${counted(steps.length, "step")}`;
    if (stop.aborted) {
      output.notice(`Stopped: ${state()}. ${RESUME_HINT}`);
      throw new CommandError("", { code: EXIT.interrupted });
    }

    output.progress(state);
    try {
      await callStep(cluster, step);
    } catch (error) {
      output.notice(stoppedText(error, { state: state(), resumeHint: RESUME_HINT, hasLostResponse: false }));
      throw error;
    }
  }
}
