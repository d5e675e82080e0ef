/**
 * `quorate diff PREFIX --since …`: lists the keys that differ between two revisions, each with the time and caller of
 * its last change. Only keys that the history shows as written are read, so a large prefix with few changes is cheap.
 */
import type { KeyValue, Stamp } from "@quorate/api/messages";
import { CompactedError } from "@quorate/client";
import { CommandError, EXIT } from "../command-line/command-tree.ts";
import { flag } from "../command-line/flags.ts";
import { type CtlCommand, onlyOperand } from "../ctl/command.ts";
import { bytesOf, rangeOfPrefix } from "../ctl/input-parsing.ts";
import { changesOf, type RevisionRange } from "./change-stream.ts";
import { byKeyAndRevision, ExternalSorter, foldedByKey, type Row } from "./external-sort.ts";
import { type HistoryReader, withHistoryReader } from "./history-reader.ts";
import { bytesJson, Columns, counted, displayText, type Output, STAMP_HEADINGS, stampJson } from "./output-format.ts";
import { type Boundaries, boundariesOf, PERIOD_FLAGS, periodOf, periodText } from "./time-range.ts";

export const diff: CtlCommand = {
  name: "diff",
  operands: "<prefix> --since <time>",
  summary: "Shows what has changed under a prefix",
  description: `Shows the keys under a prefix that were added, changed or deleted since some time, each with the
time, user and address of its last change. The prefix "" means all keys.

"quorate history KEY" shows every change of one key, and "quorate undelete PREFIX" puts deleted keys back.`,
  examples: `quorate diff app/ --since 1h
quorate diff app/ --since 02:00 --until 02:30 --values
quorate diff app/ --revision 5120      # what one request did
quorate diff app/ --since 1h -w json   # a line of JSON for each key`,
  flags: [...PERIOD_FLAGS, flag("values", "bool", "show the values before and after", "false")],
  async run(session, operands) {
    const prefix = bytesOf(onlyOperand(operands, 'diff takes one prefix; "" means all keys'));
    const boundaries = boundariesOf(session.values, Date.now());
    await withHistoryReader(session, rangeOfPrefix(prefix), async (reader, output) => {
      try {
        await show(
          reader,
          await retainedRevisionsOf(reader, boundaries, output),
          session.values.isTrue("values"),
          output,
        );
      } catch (error) {
        if (!(error instanceof CompactedError)) throw error;
        throw new CommandError(EXIT.error, "a compaction has removed history while it was read: run this again");
      } finally {
        output.endProgress();
      }
    });
  },
};

interface Difference {
  readonly key: Uint8Array;
  /**
   * How the key differs between the two revisions. "same" means that the key was written in between, but has the same
   * value, or is absent, at both revisions.
   */
  readonly change: "added" | "changed" | "deleted" | "same";
  /** The revision of the key's last change. */
  readonly revision: number;
  readonly before: KeyValue | undefined;
  readonly after: KeyValue | undefined;
}

/** Returns the period's revisions that are not compacted. Prints a notice if part of the period is compacted. */
async function retainedRevisionsOf(
  reader: HistoryReader,
  boundaries: Boundaries,
  output: Output,
): Promise<RevisionRange> {
  const { compactRevision, revision } = await reader.bounds();
  const period = await periodOf(reader, boundaries, revision);
  const { firstRevision, lastRevision } = period;
  if (firstRevision > compactRevision) return { firstRevision, lastRevision };
  const compacted = `the history up to revision ${compactRevision} is compacted`;
  if (lastRevision <= compactRevision) {
    const cause = new Error("quorate undelete finds deleted keys in backups");
    throw new CommandError(EXIT.error, `${compacted}, and with it all changes ${periodText(period)}`, { cause });
  }
  output.notice(`${compacted}: only what has changed after it is shown`);
  return { firstRevision: compactRevision + 1, lastRevision };
}

async function show(
  reader: HistoryReader,
  revisions: RevisionRange,
  hasValues: boolean,
  output: Output,
): Promise<void> {
  const counts = { added: 0, changed: 0, deleted: 0, same: 0 };
  const columns = new Columns(["CHANGE", "REVISION", ...STAMP_HEADINGS, "KEY"]);
  for await (const batch of differencesOf(reader, revisions, output)) {
    for (const { change } of batch) counts[change]++;
    const shown = batch.filter(({ change }) => change !== "same");
    const stamps = await reader.stamps(shown.map(({ revision }) => revision));
    const asCells = ({ change, revision, key, before, after }: Difference): string[] => {
      const values = hasValues ? valueLine("-", before) + valueLine("+", after) : "";
      return [change, `${revision}`, ...output.cellsOf(stamps.get(revision)), displayText(key) + values];
    };
    if (output.isJson) output.json(shown.map((each) => jsonOf(each, stamps.get(each.revision), hasValues)));
    else output.lines(columns.lines(shown.map(asCells)));
  }
  if (output.isJson) return;
  const { added, changed, deleted, same } = counts;
  const others = same === 0 ? "" : `; ${counted(same)} written without a difference in the end`;
  const between = `between revisions ${Math.min(revisions.firstRevision - 1, revisions.lastRevision)} and ${revisions.lastRevision}`;
  output.lines([`${added} added, ${changed} changed, ${deleted} deleted ${between}${others}`]);
  output.explain();
}

function valueLine(sign: string, kv: KeyValue | undefined): string {
  if (kv === undefined) return "";
  return `\n  ${sign} ${displayText(kv.value)}${kv.lease === 0n ? "" : ` (lease ${kv.lease.toString(16)})`}`;
}

function jsonOf(
  { key, change, revision, before, after }: Difference,
  stamp: Stamp | undefined,
  hasValues: boolean,
): object {
  return {
    ...bytesJson("key", key),
    change,
    revision,
    ...stampJson(stamp),
    ...(hasValues && before !== undefined ? bytesJson("before", before.value) : {}),
    ...(hasValues && after !== undefined ? bytesJson("after", after.value) : {}),
  };
}

/** Yields every key that was written in the revision range, in key order and in batches. */
async function* differencesOf(
  reader: HistoryReader,
  revisions: RevisionRange,
  output: Output,
): AsyncGenerator<Difference[]> {
  const { firstRevision, lastRevision } = revisions;
  const written = new ExternalSorter(byKeyAndRevision);
  try {
    let count = 0;
    for await (const changes of changesOf(reader, revisions)) {
      for (const change of changes) written.add({ ...change, value: change.value.subarray(0, 0) }, "");
      count += changes.length;
      output.progress(() => `reading the history: ${counted(count, "change")}`);
    }
    const lastChanges = foldedByKey<string, Row>(written, (_, row) => row);
    const readsOf = ({ key }: Row) => [firstRevision - 1, lastRevision].map((revision) => ({ key, revision }));
    count = 0;
    for await (const batch of reader.read(lastChanges, readsOf)) {
      count += batch.length;
      output.progress(() => `comparing: ${counted(count)}`);
      yield batch.map(([{ key, modRevision }, [before, after]]) => {
        return { key, change: changeOf(before, after), revision: modRevision, before, after };
      });
    }
  } finally {
    written.close();
  }
}

function changeOf(before: KeyValue | undefined, after: KeyValue | undefined): Difference["change"] {
  if (before === undefined) return after === undefined ? "same" : "added";
  if (after === undefined) return "deleted";
  return before.lease === after.lease && Buffer.compare(before.value, after.value) === 0 ? "same" : "changed";
}
