/**
 * `quorate undelete PREFIX --since …`: builds a plan (undelete-plan.ts), prints it (undelete-report.ts), asks for
 * confirmation, and applies it (undelete-writer.ts). With `-w yaml` it is kubernetes/undelete-objects.ts.
 */
import { CompactedError, NoSpaceError } from "@quorate/client";
import { methods, pause } from "@quorate/client/cluster";
import { CONFIRMATION_FLAGS, confirmInSession } from "../cluster/confirmation-prompt.ts";
import { shellQuote } from "../cluster/suggested-commands.ts";
import { CommandError, EXIT } from "../command-line/command-tree.ts";
import { type FlagValues, flag } from "../command-line/flags.ts";
import { badArguments, type CtlCommand, onlyOperand } from "../ctl/command.ts";
import { bytesOf, rangeOfPrefix } from "../ctl/input-parsing.ts";
import type { Session } from "../ctl/session.ts";
import { ENCRYPTION_FLAG } from "../kubernetes/object-flags.ts";
import { unambiguousTimeText } from "../time/time-arguments.ts";
import { noticeUnusedSource, SOURCE_FLAGS } from "./backup-selection.ts";
import type { Row } from "./external-sort.ts";
import { type HistoryReader, withHistoryReader } from "./history-reader.ts";
import { counted, displayText, type Output } from "./output-format.ts";
import { boundariesOf, PERIOD_FLAGS } from "./time-range.ts";
import { LEASED, type Plan, planOf, Tallies, type UndeleteOptions } from "./undelete-plan.ts";
import { listKeys, noticeOmissions, objectAdvice, reportJson, showPlan, showSkipped } from "./undelete-report.ts";
import { restoreKeys } from "./undelete-writer.ts";

export const undelete: CtlCommand = {
  name: "undelete",
  writesYaml: true,
  operands: "<prefix> --since <time>",
  summary: "Shows who deleted keys and when, and puts them back",
  description: `Shows what was deleted under a prefix, when and by whom, and which of those keys somebody has
written since. Then it asks, and puts the others back with their last values, in the order in which
they were created. It never overwrites a key, so it may be stopped and run again.

Where the history is compacted it reads the members' backups and increments, or those that --from names.
Encrypted backups need --identity.

What was deleted through Kubernetes must come back through its API server. With -w yaml, this command
changes nothing, and prints the objects for kubectl (docs/guides/undelete-kubernetes.md). If some are
missing, or no member answers, it prints them only with --yes.`,
  examples: `quorate undelete app/ --since 1d --dry-run    # who deleted them?
quorate undelete app/ --since 02:00
quorate undelete app/ --revision 5120         # only this deletion
quorate undelete app/ --since 1h --by deploy  # only this user's
quorate undelete app/ --since yesterday --from snapshot.db
quorate undelete /registry/ --namespace shop --since 2h -w yaml | kubectl apply -f -`,
  flags: [
    ...PERIOD_FLAGS,
    ...CONFIRMATION_FLAGS,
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
    flag("namespace", "string", "with -w yaml: only this Kubernetes namespace and its objects"),
    ENCRYPTION_FLAG,
    flag("list", "bool", "list every key with what becomes of it", "false"),
    flag("all-keys", "bool", "all keys of the store, in place of a prefix", "false"),
  ],
  async run(session, operands) {
    const prefix = prefixOf(session.values, operands);
    const typed = session.values;
    const options = { ...optionsOf(session.values), range: rangeOfPrefix(prefix) };
    if ((typed.isSet("write-out") ? typed.text("write-out") : session.io.environment.ETCDCTL_WRITE_OUT) === "yaml")
      return (await import("../kubernetes/undelete-objects.ts")).undeleteObjects(session, operands[0] ?? "");
    if (typed.isSet("namespace")) throw badArguments("--namespace needs -w yaml, whose output is for kubectl apply");
    await withHistoryReader(session, options.range, async (reader, output) => {
      let plan = await planWithRetries(session, reader, options, output);
      try {
        // All keys of an API server begin with a slash.
        if (prefix.length === 0 || operands[0]!.startsWith("/")) {
          const { refuseBeingDeleted } = await import("../kubernetes/being-deleted.ts");
          plan = await refuseBeingDeleted(session, reader, plan, output);
        }
        if (plan.backups === null) await noticeUnusedSource(session, output);
        const subject = `${prefix.length === 0 ? "in the store" : `under ${displayText(prefix)}`}${options.by === null ? "" : ` by ${displayText(options.by)}`}`;
        if (session.values.isTrue("list")) listKeys(plan, output);
        if (output.isJson) noticeOmissions(plan, output);
        else await showPlan(reader, plan, subject, output);
        if (plan.tallies.has("being-deleted")) output.notice(objectAdvice(typed, operands[0] ?? "", plan));
        if (reader !== null) return await finish(session, reader, plan, output);
        if (output.isJson) output.json([reportJson(plan, null)]);
        if (session.values.isTrue("dry-run")) return;
        throw new CommandError(EXIT.error, "nothing was put back, because that needs a running member");
      } finally {
        plan.keys.close();
      }
    });
  },
};

function prefixOf(values: FlagValues, operands: readonly string[]): Uint8Array {
  if (values.isTrue("all-keys")) {
    if (operands.length > 0) throw badArguments("--all-keys takes the place of the prefix");
    return bytesOf("");
  }
  const prefix = bytesOf(onlyOperand(operands, "undelete takes one prefix"));
  // An empty prefix may come from a shell variable that is unset by mistake.
  if (prefix.length === 0) throw badArguments("the prefix is empty", "--all-keys, in its place, means the whole store");
  return prefix;
}

function optionsOf(values: FlagValues): Omit<UndeleteOptions, "range"> {
  const leased = LEASED.find((each) => each === values.text("leased"));
  if (leased === undefined) throw badArguments(`--leased takes ${LEASED.join(", ")}`);
  for (const name of ["by", "from"])
    if (values.isSet(name) && values.text(name) === "") throw badArguments(`--${name} is empty`);
  const by = values.isSet("by") ? values.text("by") : null;
  return { boundaries: boundariesOf(values, Date.now()), by, leased };
}

const PLANS_MAX = 3;

/** Builds the plan, and retries if a concurrent compaction interrupts it. */
async function planWithRetries(
  session: Session,
  reader: HistoryReader | null,
  options: UndeleteOptions,
  output: Output,
): Promise<Plan> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await planOf(session, reader, options, output);
    } catch (error) {
      output.endProgress();
      if (!(error instanceof CompactedError)) throw error;
      if (attempt === PLANS_MAX) {
        const cause = new Error("a longer prefix has fewer keys to read");
        throw new CommandError(EXIT.error, "the history is compacted faster than it can be read", { cause });
      }
      output.notice("a compaction has removed history while it was read: retrying");
    }
  }
}

/**
 * Asks for confirmation and restores the keys. Rejects with CommandError if the command did less than was requested.
 */
async function finish(session: Session, reader: HistoryReader, plan: Plan, output: Output): Promise<void> {
  let done: Tallies | null = null;
  try {
    const count = plan.tallies.count("put-back");
    if (output.isJson && count > 0) session.notice(`To put back: ${counted(count)}`);
    if (count > 0 && (await confirmInSession(session))) {
      done = new Tallies();
      await applyPlan(reader, plan, done, resumeHint(session.values, plan), output);
    }
  } finally {
    if (output.isJson) output.json([reportJson(plan, done)]);
  }
  if (done !== null && !output.isJson) {
    output.lines([`Put back ${counted(done.count("put-back"))}.`]);
    await showSkipped(reader, done, output);
  }
  const tooLarge = done?.count("too-large") ?? 0;
  if (tooLarge > 0) throw new CommandError(EXIT.error, `too large to put back: ${counted(tooLarge)}`);
  const refused = plan.tallies.count("being-deleted");
  if (refused > 0 && !session.values.isTrue("dry-run"))
    throw new CommandError(EXIT.error, `not put back, because Kubernetes would delete them again: ${counted(refused)}`);
  const uncovered = plan.backups?.uncovered ?? null;
  if (uncovered === null || session.values.isTrue("dry-run") || session.values.text("from") === "none") return;
  const text = `keys that were deleted up to revision ${uncovered.revision}, if any, are not back: ${uncovered.why}`;
  throw new CommandError(EXIT.error, text);
}

const PAUSE_MS = 500;
const SIGNALS = ["SIGINT", "SIGTERM"] as const;

/**
 * Restores the keys and counts the outcomes in `done`. The first signal lets in-flight transactions finish, so that the
 * count is accurate. A second signal terminates the process.
 */
async function applyPlan(
  { cluster }: HistoryReader,
  plan: Plan,
  done: Tallies,
  again: string,
  output: Output,
): Promise<void> {
  const total = plan.tallies.count("put-back");
  const state = (): string => `${done.count("put-back").toLocaleString("en-US")} of ${counted(total)} are back`;
  let isStopped = false;
  const stop = (): void => {
    isStopped = true;
  };
  for (const signal of SIGNALS) process.once(signal, stop);
  try {
    await restoreKeys(keysToRestore(plan), {
      txn: (request) => cluster.call(methods.txn, request),
      pause: () => pause(cluster.platform.timers, PAUSE_MS),
      settled(row, outcome) {
        done.add(outcome, row);
        output.progress(state);
      },
      isStopped: () => isStopped,
    });
  } catch (error) {
    output.notice(`Stopped: ${state()}, perhaps a few more. ${again}`);
    if (!(error instanceof NoSpaceError)) throw error;
    const cause = new Error(
      "`quorate space` shows what fills the quota. Freeing space compacts the history that has the other keys, so first run\n" +
        "`quorate snapshot save FILE`, and continue with --from FILE",
    );
    throw new CommandError(EXIT.error, error.message, { cause });
  } finally {
    for (const signal of SIGNALS) process.off(signal, stop);
  }
  if (!isStopped) return;
  output.notice(`Stopped: ${state()}. ${again}`);
  throw new CommandError(EXIT.interrupted, "");
}

function* keysToRestore({ keys }: Plan): Generator<Row> {
  for (const row of keys) if (row.tag === "put-back") yield row;
}

/**
 * Tells the user how to resume an undelete, with absolute --since and --until values. A relative duration would select
 * different deletions later, and an open-ended period would include new deletions.
 */
function resumeHint(values: FlagValues, { period }: Plan): string {
  if (values.isSet("revision")) return "The same command resumes from there.";
  const [since, until] = [period.since, period.until].map(({ timeMs, revision = period.lastRevision }) =>
    shellQuote(timeMs === undefined ? `${revision}` : unambiguousTimeText(timeMs)),
  );
  return `The same command with --since ${since} --until ${until} resumes from there.`;
}
