/**
 * What `undelete --kubectl` and `revert --kubectl` share:
 *
 *     kubectl proxy ─▶ does its API server use this store? ─▶ the command's plan ─▶ question ─▶ check again ─▶ execution
 */
import { methods, pause } from "@quorate/client/cluster";
import type { ApiServer } from "@quorate/kubernetes/recovery/api-server";
import type { Plan, Step } from "@quorate/kubernetes/recovery/plan";
import { executePlan } from "@quorate/kubernetes/recovery/plan-execution";
import { Selection } from "@quorate/kubernetes/recovery/selection";
import { rootOf } from "@quorate/kubernetes/recovery/storage-keys";
import { checkStore, type Store } from "@quorate/kubernetes/recovery/store-check";
import { printable } from "@quorate/platform/terminal-text";
import { confirmPlan } from "../command/confirmation.ts";
import { CommandError, EXIT, UsageError } from "../command/errors.ts";
import type { FlagValues } from "../command/flags.ts";
import { bytesOf } from "../command/input-parsing.ts";
import { stopSignal } from "../command/signals.ts";
import { shellQuote } from "../connection/suggested-commands.ts";
import { acceptsDoubts, failIfInDoubt, refuseIfInDoubt } from "../desired-state/doubts.ts";
import { commandLineOf, type PrefixCommand } from "../desired-state/undo-command.ts";
import { type HistoryReader, retryIfCompacted } from "../history/history-reader.ts";
import type { Decoder } from "../object-decoding/object-decoder.ts";
import { ENCRYPTION_FLAG } from "../object-decoding/object-flags.ts";
import { counted, type Output } from "../session/output-format.ts";
import type { Session } from "../session/session.ts";
import { type KubeContext, KubectlProxy, kubeContextOf } from "./kubectl-proxy.ts";

export interface KubectlRun {
  readonly session: Session;
  readonly reader: HistoryReader;
  readonly output: Output;
  readonly selection: Selection;
  readonly decode: Decoder;
}

/** A plan, and what a command has to say about it. */
export interface Proposal {
  readonly plan: Plan;
  /** They are escaped before they are printed. */
  readonly lines: readonly string[];
  /** The reasons why the plan is incomplete or may be wrong (desired-state/doubts.ts). */
  readonly doubts: readonly string[];
  /** The command line that goes on after a failure. */
  readonly resumeCommand: string;
  /** Called after the question. Rejects with CommandError if the plan has become unsafe. */
  checkAgain?(): Promise<void>;
  /** Returns the lines that say how to take the changes after this revision back. */
  undoLines?(revision: number): string[];
}

const PAUSE_MS = 500;

/** Returns the doubt about a plan whose lines say what it lacks. */
export function doubtsAboutObjects({ isComplete }: Plan): string[] {
  return isComplete ? [] : ["not every object can be as it was, as explained above"];
}

/** Parses a command's prefix and --namespace. Throws CommandError. */
export function selectionOf(prefix: string, values: FlagValues): Selection {
  const root = rootOf(prefix);
  const mode = values.isTrue("kubectl") ? "--kubectl" : "-w yaml";
  if (root === null) throw new UsageError(`${mode} takes a prefix of Kubernetes' keys, such as /registry/`);

  // An empty name may come from a shell variable that is unset by mistake.
  const namespace = values.text("namespace");
  if (values.isSet("namespace") && !/^[a-z\d-]+$/.test(namespace)) {
    throw new UsageError(`--namespace takes the name of one namespace, not ${JSON.stringify(namespace)}`);
  }
  if (values.isSet("kube-context") && values.text("kube-context") === "")
    throw new UsageError("--kube-context is empty");

  const hasOtherFormat = values.isTrue("kubectl") && values.text("write-out") !== "simple";
  if (hasOtherFormat) throw new UsageError("--kubectl prints only text, and takes no --write-out");

  return new Selection(root, prefix, namespace);
}

/** What the user has typed. */
export interface Invocation {
  readonly session: Session;
  /** The flags without the environment's. */
  readonly typed: FlagValues;
  readonly prefix: string;
}

/** Returns a command for the same objects, store and API server. `flags` are quoted for the shell. */
export function kubectlCommandLine(
  { session, typed, prefix }: Invocation,
  name: PrefixCommand["name"],
  flags: readonly string[],
): string {
  const { environment } = session.io;
  const allFlags = [...flags, "--kubectl", ...typedFlags(typed, "namespace", "kube-context", ENCRYPTION_FLAG.name)];
  const command = commandLineOf({ name, prefix: bytesOf(prefix), flags: allFlags }, typed, environment);

  // It may have been set for one command only.
  const { KUBECONFIG } = environment;
  return KUBECONFIG ? `KUBECONFIG=${shellQuote(KUBECONFIG)} ${command}` : command;
}

/** Returns the command that plans the rest. `time` has flags with absolute values, because a relative time moves on. */
export function resumeCommandLine(invocation: Invocation, name: PrefixCommand["name"], time: string): string {
  const kept = typedFlags(invocation.typed, "from", "identity", "allow-incomplete", "keys-only");
  return kubectlCommandLine(invocation, name, [time, ...kept]);
}

function typedFlags(typed: FlagValues, ...names: readonly string[]): string[] {
  return names.filter((name) => typed.isSet(name)).map((name) => `--${name}=${shellQuote(typed.text(name))}`);
}

/** Rejects with CommandError or StoreError unless the plan is complete, and is applied or this is a dry run. */
export async function applyThroughKubectl(run: KubectlRun, propose: () => Promise<Proposal>): Promise<void> {
  const { session, output } = run;
  const { environment } = session.io;
  const context = await kubeContextOf(session.values.text("kube-context"), environment);
  const proxy = await KubectlProxy.start(context, environment, (line) => output.notice(`kubectl: ${printable(line)}`));

  try {
    await requireSameStore(run, proxy, context);
    const proposal = await propose();
    output.lines([...proposal.lines, `Cluster: ${clusterText(context)}. It uses this store.`].map(printable));

    if (await isApproved(run, proposal)) {
      // The question may have waited for hours, and a tunnel may lead elsewhere by now.
      await requireSameStore(run, proxy, context);
      await proposal.checkAgain?.();
      await execute(run, proxy, proposal);
    }
    failIfInDoubt(session.values, proposal.doubts);
  } finally {
    proxy.close();
  }
}

function clusterText({ name, server }: KubeContext): string {
  return `the API server at ${server}, of kubectl's context ${JSON.stringify(name)}`;
}

async function requireSameStore(run: KubectlRun, proxy: KubectlProxy, context: KubeContext): Promise<void> {
  const verdict = await retryIfCompacted(run.output, () => checkStore(proxy, storeOf(run)));
  if (verdict.kind === "same") return;

  const store = `the store at ${run.session.values.text("endpoints")} under ${run.selection.root}`;
  const finding = verdict.kind === "other" ? `does not use ${store}` : `cannot be shown to use ${store}`;
  const message = `nothing was changed, because ${clusterText(context)}, ${finding}: ${verdict.why}`;
  const cause = new Error("KUBECONFIG and --kube-context choose the API server, and --endpoints the store");
  throw new CommandError(printable(message), { cause });
}

function storeOf({ reader, selection, decode }: KubectlRun): Store {
  return {
    revision: async () => (await reader.header()).revision,
    async read(path, revision) {
      const { kvs } = await reader.cluster.call(methods.range, { key: Buffer.from(selection.root + path), revision });
      const [found] = kvs;
      return found && { modRevision: found.modRevision, decoded: decode(found.key, found.value, found.modRevision) };
    },
  };
}

/** Resolves with false if there is nothing to do. Rejects with CommandError if the plan must not be applied. */
async function isApproved({ session, output }: KubectlRun, { plan, doubts }: Proposal): Promise<boolean> {
  const { values } = session;
  const isComplete = doubts.length === 0;
  if (plan.steps.length === 0) {
    output.lines([isComplete ? "Nothing to change." : "Nothing can be changed."]);
    return false;
  }

  if (values.isTrue("dry-run")) {
    const reportsDrift =
      (isComplete || acceptsDoubts(values)) && values.isSet("exit-code") && values.isTrue("exit-code");
    if (reportsDrift) throw new CommandError("", { code: EXIT.drift });
    return false;
  }

  refuseIfInDoubt(values, doubts);
  return confirmPlan(session.values, session.io);
}

/** The first signal lets the step in flight finish. A second one terminates the process. */
export async function execute(run: KubectlRun, api: ApiServer, proposal: Proposal): Promise<void> {
  const { reader, output } = run;
  const { steps } = proposal.plan;
  const { revision } = await reader.header();
  const undoLines = (proposal.undoLines?.(revision) ?? []).map(printable);
  const resumeHint = `This command finishes it, by a new plan that may overwrite what was written since:\n  ${printable(proposal.resumeCommand)}`;

  let doneCount = 0;
  let failedCount = 0;
  const state = (): string => `${doneCount.toLocaleString("en-US")} of ${counted(steps.length, "change")}`;
  const settled = ({ place }: Step, failure: string | null): void => {
    if (failure === null) {
      doneCount++;
    } else {
      failedCount++;
      output.notice(printable(`${place.path}: ${failure}`));
    }
    output.progress(() => `applying: ${state()}`);
  };

  let partialCount = 0;
  const dropped = ({ place }: Step, fields: readonly string[]): void => {
    partialCount++;
    output.notice(printable(`${place.path}: it is written without ${fields.join(", ")}, which its schema now lacks`));
  };

  using stop = stopSignal({ memory: output.memory });
  try {
    await executePlan(steps, {
      api,
      store: storeOf(run),
      pause: () => pause(reader.cluster.platform.timers, PAUSE_MS),
      isStopped: () => stop.aborted,
      settled,
      dropped,
    });
  } catch (error) {
    output.notice(`Stopped after ${state()}, perhaps one more. ${resumeHint}`);
    output.lines(undoLines);
    throw error;
  }

  // A step may fail after its first write.
  const mayHaveWritten = doneCount + failedCount > 0;
  output.lines([`Applied ${state()}.`, ...(mayHaveWritten ? undoLines : [])]);
  if (doneCount === steps.length) {
    if (partialCount === 0) return;
    throw new CommandError(`the API server has dropped fields of ${counted(partialCount, "object")}`);
  }

  if (stop.aborted) {
    output.notice(`Stopped. ${resumeHint}`);
    throw new CommandError("", { code: EXIT.interrupted });
  }

  const heldCount = steps.length - doneCount - failedCount;
  if (heldCount > 0) output.notice(`Held back until the failed ones are done: ${counted(heldCount, "change")}.`);
  output.notice(`Remove the cause. ${resumeHint}`);
  throw new CommandError(`failed, as explained above: ${counted(failedCount, "change")}`);
}
