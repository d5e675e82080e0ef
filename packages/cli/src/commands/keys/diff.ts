/**
 * `quorate diff PREFIX --since …`: lists the keys that differ between two revisions, each with the time and caller of
 * its last change. Only keys that the history shows as written are read, so a large prefix with few changes is cheap.
 * A period that is compacted is read from backups and increments (past-revisions.ts).
 */
import type { Stamp } from "@quorate/api/messages";
import { CompactedError } from "@quorate/client";
import { CommandError } from "../../command/errors.ts";
import { flag } from "../../command/flags.ts";
import { bytesOf, rangeOfPrefix } from "../../command/input-parsing.ts";
import {
  type Selection,
  SOURCE_FLAGS,
  selectPeriod,
  UNSEEN_TEXT,
  withReaderToShow,
} from "../../history/backup-selection.ts";
import { changesOf, type RevisionRange } from "../../history/change-stream.ts";
import { byKeyAndRevision, ExternalSorter, foldedByKey, type Row, type Version } from "../../history/external-sort.ts";
import type { HistoryReader } from "../../history/history-reader.ts";
import { type PastRequest, type VisitPast, visitPast } from "../../history/past-revisions.ts";
import { boundariesOf, PERIOD_FLAGS, periodOf, periodText } from "../../history/time-range.ts";
import { type YamlWriter, yamlWriterOf } from "../../history/yaml-output.ts";
import { ENCRYPTION_FLAG } from "../../object-decoding/object-flags.ts";
import {
  batchesOf,
  bytesJson,
  Columns,
  counted,
  displayText,
  type Output,
  STAMP_HEADINGS,
  stampJson,
} from "../../session/output-format.ts";
import type { Session } from "../../session/session.ts";
import { type CtlCommand, onlyOperand } from "../../session/session-command.ts";

export const diff: CtlCommand = {
  name: "diff",
  operands: "<prefix> --since <time>",
  summary: "Shows what has changed under a prefix",
  description: `Shows the keys under a prefix that were added, changed or deleted since some time, each with the
time, user and address of its last change. The prefix "" means all keys.

Compacted changes come from the members' continuous backup, or from what --from names, which needs no
running member.

"quorate history KEY" shows every change of one key, and "quorate undelete PREFIX" puts deleted keys back.`,
  examples: `quorate diff app/ --since 1h
quorate diff app/ --since 02:00 --until 02:30 --values
quorate diff app/ --revision 5120      # what one request did
quorate diff app/ --since 1h -w json   # a line of JSON for each key
quorate diff /registry/ --since 1h -w yaml   # the changed fields of Kubernetes' objects
quorate diff app/ --since 1d --from s3://backups/main`,
  flags: [
    ...PERIOD_FLAGS,
    flag("values", "bool", "show the values before and after", "false"),
    ...SOURCE_FLAGS,
    ENCRYPTION_FLAG,
  ],
  writesYaml: true,
  async run(session, operands) {
    const range = rangeOfPrefix(bytesOf(onlyOperand(operands, 'diff takes one prefix; "" means all keys')));
    const boundaries = boundariesOf(session.values, Date.now());
    if (session.values.isTrue("values")) session.io.keepOutPrivate?.();

    await withReaderToShow(session, range, async (reader, backups, output) => {
      const yaml = await yamlWriterOf(session);
      const rows = new ExternalSorter<Place>(byKeyAndRevision, { isThinned: true });
      try {
        const comparison = await compare(session, { reader, range, boundaries }, backups, rows, output);
        await show(comparison, session.values.isTrue("values"), yaml, output);
      } catch (error) {
        if (!(error instanceof CompactedError)) throw error;
        throw new CommandError("a compaction has removed history while it was read: run this again");
      } finally {
        rows.close();
        output.endProgress();
      }
    });
  },
};

/** Whether a version was written in the period. */
type Place = "inside" | "outside";

interface Comparison extends RevisionRange {
  /** Every key that was written in the revision range, in key order and in batches. */
  readonly batches: AsyncIterable<Difference[]> | Iterable<Difference[]>;
  /** Present if a part of the period may be in backups that could not be read: the message that says so. */
  readonly failure?: string | undefined;
}

interface Difference {
  readonly key: Uint8Array;
  /**
   * How the key differs between the two revisions. "same" means that the key was written in between, but has the same
   * value, or is absent, at both revisions.
   */
  readonly change: "added" | "changed" | "deleted" | "same";
  /** The revision of the key's last change. */
  readonly revision: number;
  readonly stamp: Stamp | undefined;
  readonly before: Version | undefined;
  readonly after: Version | undefined;
}

/** Compares from the member's history if that is enough or all there is. Prints a notice for what is not covered. */
async function compare(
  session: Session,
  request: PastRequest,
  backups: () => Promise<Selection>,
  rows: ExternalSorter<Place>,
  output: Output,
): Promise<Comparison> {
  const { reader, boundaries } = request;
  if (reader === null) return comparePast(session, { ...request, source: await backups() }, rows, output);

  const { compactRevision, revision } = await reader.bounds();
  const period = await periodOf(reader, boundaries, revision);
  const { firstRevision, lastRevision } = period;
  if (firstRevision > compactRevision) return compareHistory(reader, { firstRevision, lastRevision }, rows, output);

  const source = selectPeriod(session.values, await backups(), period, compactRevision);
  if (source.kind === "plan") return comparePast(session, { ...request, source }, rows, output);

  const compacted = `the history up to revision ${compactRevision} is compacted`;
  const retained = { firstRevision: compactRevision + 1, lastRevision };
  const isAllCompacted = lastRevision <= compactRevision;
  if (source.kind === "unseen") {
    const failure = `${compacted}, and its changes are not shown: ${source.why}. "--from none" accepts that`;
    if (isAllCompacted) throw new CommandError(`${compacted}, and ${source.why}`);
    return { ...(await compareHistory(reader, retained, rows, output)), failure };
  }

  if (source.kind === "skipped") output.notice(source.why);
  if (isAllCompacted) {
    const cause = new Error("quorate undelete finds deleted keys in backups");
    throw new CommandError(`${compacted}, and with it all changes ${periodText(period)}`, { cause });
  }

  output.notice(`${compacted}: only what has changed after it is shown`);
  return compareHistory(reader, retained, rows, output);
}

async function show(revisions: Comparison, hasValues: boolean, yaml: YamlWriter | null, output: Output): Promise<void> {
  const counts = { added: 0, changed: 0, deleted: 0, same: 0 };
  const columns = new Columns(["CHANGE", "REVISION", ...STAMP_HEADINGS, "KEY"]);
  const asCells = ({ change, revision, stamp, key, before, after }: Difference): string[] => {
    const values = hasValues ? valueLine("-", before) + valueLine("+", after) : "";
    return [change, `${revision}`, ...output.cellsOf(stamp), displayText(key) + values];
  };
  for await (const batch of revisions.batches) {
    for (const { change } of batch) counts[change]++;
    const shown = batch.filter(({ change }) => change !== "same");
    if (yaml !== null) output.lines(shown.map((each) => yaml.difference(jsonOf(each, false), each, hasValues)));
    else if (output.isJson) output.json(shown.map((each) => jsonOf(each, hasValues)));
    else output.lines(columns.lines(shown.map(asCells)));
  }
  if (revisions.failure !== undefined) throw new CommandError(revisions.failure);
  if (output.isJson || yaml !== null) return;
  const { added, changed, deleted, same } = counts;
  const others = same === 0 ? "" : `; ${counted(same)} written without a difference in the end`;
  const between = `between revisions ${Math.min(revisions.firstRevision - 1, revisions.lastRevision)} and ${revisions.lastRevision}`;
  output.lines([`${added} added, ${changed} changed, ${deleted} deleted ${between}${others}`]);
  output.explain();
}

function valueLine(sign: string, kv: Version | undefined): string {
  if (kv === undefined) return "";
  return `\n  ${sign} ${displayText(kv.value)}${kv.lease === 0n ? "" : ` (lease ${kv.lease.toString(16)})`}`;
}

function jsonOf({ key, change, revision, stamp, before, after }: Difference, hasValues: boolean): object {
  return {
    ...bytesJson("key", key),
    change,
    revision,
    ...stampJson(stamp),
    ...(hasValues && before !== undefined ? bytesJson("before", before.value) : {}),
    ...(hasValues && after !== undefined ? bytesJson("after", after.value) : {}),
  };
}

/** Reads only the keys that the member's history shows as written. */
async function compareHistory(
  reader: HistoryReader,
  revisions: RevisionRange,
  written: ExternalSorter<Place>,
  output: Output,
): Promise<Comparison> {
  const { firstRevision, lastRevision } = revisions;
  let count = 0;
  for await (const changes of changesOf(reader, revisions)) {
    for (const change of changes) written.add({ ...change, value: change.value.subarray(0, 0) }, "inside");
    count += changes.length;
    output.progress(() => `reading the history: ${counted(count, "change")}`);
  }
  const readsOf = ({ key }: Row) => [firstRevision - 1, lastRevision].map((revision) => ({ key, revision }));
  async function* batches(): AsyncGenerator<Difference[]> {
    count = 0;
    for await (const batch of reader.read(written, readsOf)) {
      count += batch.length;
      output.progress(() => `comparing: ${counted(count)}`);
      const stamps = await reader.stamps(batch.map(([{ modRevision }]) => modRevision));
      yield batch.map(([{ key, modRevision: revision }, [before, after]]) => {
        return { key, change: changeOf(before, after), revision, stamp: stamps.get(revision), before, after };
      });
    }
  }
  return { ...revisions, batches: batches() };
}

/** Compares each key's last version in the period with the version before its first. */
async function comparePast(
  session: Session,
  request: PastRequest,
  rows: ExternalSorter<Place>,
  output: Output,
): Promise<Comparison> {
  let first = Infinity;
  let last = 0;
  const visit: VisitPast = (record, stamp, isInPeriod) => {
    rows.add(record, isInPeriod ? "inside" : "outside", 0, stamp);
    if (!isInPeriod) return;

    first = Math.min(first, record.modRevision);
    last = Math.max(last, record.modRevision);
  };
  const past = await visitPast(session, { ...request, endsWithPeriod: true }, visit, output);
  for (const text of past.uncovered) output.notice(text);

  const { period, baseRevision, revision, lacksUnseen } = past;
  const failure = lacksUnseen ? `changes may be missing or misplaced: ${UNSEEN_TEXT}` : undefined;
  if (period.lastRevision <= baseRevision && past.gaps.length > 0)
    throw new CommandError(failure ?? `nothing is kept of the changes ${periodText(period)}`);

  type Ends = { before?: Row; after?: Row };
  const ends = foldedByKey<Place, Ends>(rows, (known = {}, row) => {
    if (row.tag === "inside") return { ...known, after: row };
    return known.after === undefined ? { before: row } : known;
  });
  function* differences(): Generator<Difference> {
    for (const end of ends) {
      if (end.after === undefined) continue;
      const { key, modRevision: revision, stamp } = end.after;
      const [before, after] = [end.before, end.after].map((row) => (row?.createRevision === 0 ? undefined : row));
      yield { key, change: changeOf(before, after), revision, stamp, before, after };
    }
  }
  // Only the changes themselves tell which revisions the times of a compacted period stand for.
  const lastRevision = Math.min(revision, period.until.timeMs === undefined || last === 0 ? period.lastRevision : last);
  const firstRevision = Math.max(baseRevision + 1, period.since.timeMs === undefined ? period.firstRevision : first);
  return { firstRevision, lastRevision, batches: batchesOf(differences()), failure };
}

function changeOf(before: Version | undefined, after: Version | undefined): Difference["change"] {
  if (before === undefined) return after === undefined ? "same" : "added";
  if (after === undefined) return "deleted";
  return before.lease === after.lease && Buffer.compare(before.value, after.value) === 0 ? "same" : "changed";
}
