/** `quorate revert --kubectl`: takes Kubernetes' objects back to a past moment, through their API server. */
import type { Moment } from "@quorate/backups/catalog/archive";
import type { Plan } from "@quorate/kubernetes/recovery/plan";
import { planRevert, type StateVersion } from "@quorate/kubernetes/recovery/revert-plan";
import { NAMESPACES } from "@quorate/kubernetes/recovery/storage-keys";
import { printable } from "@quorate/platform/terminal-text";
import { CommandError, UsageError } from "../command/errors.ts";
import { bytesOf, rangeOfPrefix } from "../command/input-parsing.ts";
import { stateAt } from "../desired-state/past-state.ts";
import type { PastState } from "../desired-state/state-request.ts";
import { undoLines } from "../desired-state/undo-command.ts";
import { byKeyAndRevision, ExternalSorter } from "../history/external-sort.ts";
import { retryIfCompacted, withHistoryReader } from "../history/history-reader.ts";
import { mayShowValues } from "../history/stored-values.ts";
import { decoderOf } from "../object-decoding/object-decoder.ts";
import { counted } from "../session/output-format.ts";
import type { Session } from "../session/session.ts";
import {
  applyThroughKubectl,
  doubtsAboutObjects,
  type Invocation,
  type KubectlRun,
  kubectlCommandLine,
  type Proposal,
  resumeCommandLine,
  selectionOf,
} from "./kubectl-run.ts";
import { creationLines, planLines } from "./plan-report.ts";

type Task = KubectlRun & Invocation;

/**
 * A `moment` of null means the last revision of the file that --from names. Rejects with CommandError or StoreError
 * unless the objects end up as they were, or this is a dry run.
 */
export async function revertObjects(session: Session, prefix: string, moment: Moment | null): Promise<void> {
  const typed = session.values;
  const selection = selectionOf(prefix, typed).withContents();
  if (!selection.isNarrow) {
    const hint = '"quorate cluster restore" takes a whole cluster back';
    throw new UsageError("--kubectl reverts one object or namespace: give the object's key, or --namespace", { hint });
  }
  const decode = await decoderOf(session);

  await withHistoryReader(session, rangeOfPrefix(bytesOf(selection.root)), async (reader, output) => {
    if (reader === null) throw new CommandError("nothing was changed, because that needs a running member");

    const task = { session, typed, reader, output, prefix, selection, decode };
    let past: PastState | undefined;
    try {
      await applyThroughKubectl(task, async () => {
        past = await stateAt({ session, reader, output, range: reader.range, moment, flagName: "to" });
        return propose(task, past);
      });
    } finally {
      past?.close();
    }
  });
}

async function propose(task: Task, past: PastState): Promise<Proposal> {
  const { typed, output } = task;
  const plan = await retryIfCompacted(output, () => planOf(task, past));

  const hasValues = !typed.isTrue("keys-only") && mayShowValues(task.session);
  if (hasValues) task.session.io.keepOutPrivate?.();

  const creations = creationLines(plan.steps);
  const lines = [
    ...(creations.length > 0 ? [`To bring back: ${counted(creations.length, "object")}`] : []),
    ...creations,
    ...planLines(plan, { isComplete: typed.isTrue("list"), hasValues }),
    ...past.notes,
  ];

  // No revert deletes a namespace.
  const createsNamespace = plan.steps.some(({ action, place }) => action === "create" && place.resource === NAMESPACES);

  return {
    plan,
    lines,
    doubts: [...(await past.doubts()), ...doubtsAboutObjects(plan)],
    resumeCommand: resumeCommandLine(task, "revert", `--to ${past.revision}`),
    checkAgain: () => requireSamePlan(task, past, plan),
    undoLines: (revision) =>
      createsNamespace ? [] : undoLines(kubectlCommandLine(task, "revert", [`--to ${revision}`])),
  };
}

/** Rejects with CommandError if a new plan would differ. Each step only guards its own object. */
async function requireSamePlan(task: Task, past: PastState, shown: Plan): Promise<void> {
  const later = await retryIfCompacted(task.output, () => planOf(task, past));
  const [path] = later.differencesFrom(shown);
  const hasBecomeIncomplete = shown.isComplete && !later.isComplete;
  if (path === undefined && !hasBecomeIncomplete) return;

  const reason = path === undefined ? "the plan has become incomplete" : `the plan for ${path} has become outdated`;
  const message = `nothing was changed, because ${reason}`;
  const cause = new Error(`the same command with --to ${past.revision} shows a new plan`);
  throw new CommandError(printable(message), { cause });
}

/** Rejects with CompactedError. */
async function planOf({ reader, selection, decode }: Task, past: PastState): Promise<Plan> {
  const versions = new ExternalSorter<StateVersion["tag"]>(byKeyAndRevision);
  try {
    const wasNeeded = selection.newVersionFilter();
    for (const version of past.keys()) {
      if (wasNeeded(version)) versions.add(version, "past");
    }

    const isNeeded = selection.newVersionFilter();
    const { revision } = await reader.header();
    for await (const page of reader.keysAt(revision)) {
      for (const version of page.filter(isNeeded)) versions.add(version, "present");
    }

    const plan = planRevert(selection, versions, decode);
    if ("why" in plan) throw new CommandError(`nothing was changed, because ${printable(plan.why)}`);
    return plan;
  } finally {
    versions.close();
  }
}
