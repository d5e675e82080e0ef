/**
 * `quorate history KEY`: lists the retained versions of one key, newest first, each with the time and caller of the
 * write.
 */
import type { KeyValue } from "@quorate/api/messages";
import { CompactedError } from "@quorate/client";
import { CommandError, EXIT } from "../command-line/command-tree.ts";
import { flag } from "../command-line/flags.ts";
import { badArguments, type CtlCommand, onlyOperand } from "../ctl/command.ts";
import { bytesOf } from "../ctl/input-parsing.ts";
import { changesOf } from "./change-stream.ts";
import { ExternalSorter } from "./external-sort.ts";
import { type HistoryBounds, type HistoryReader, withHistoryReader } from "./history-reader.ts";
import {
  bytesJson,
  Columns,
  displayText,
  type Output,
  STAMP_HEADINGS,
  stampJson,
  valuePreview,
} from "./output-format.ts";

export const history: CtlCommand = {
  name: "history",
  operands: "<key>",
  summary: "Shows when a key was changed, and by whom",
  description: `Shows every version of a key that is kept, newest first and deletions included: when it was
written, by which user, from which address and by which request.

For many keys, "quorate diff PREFIX" shows what has changed, and "quorate undelete PREFIX" who has
deleted them.`,
  examples: `quorate history app/config
quorate history app/config --limit 1 --values   # who wrote it last, and the whole value
quorate history app/config -w json              # a line of JSON for each version`,
  flags: [
    flag("limit", "uint", "show only so many versions (default: all)", "0"),
    flag("values", "bool", "show whole values, and not only their beginnings", "false"),
  ],
  async run(session, operands) {
    const key = bytesOf(onlyOperand(operands, "history takes one key"));
    if (key.length === 0) throw badArguments("the key is empty");
    const limit = Number(session.values.integer("limit")) || Number.POSITIVE_INFINITY;
    const valueText = session.values.isTrue("values") ? displayText : valuePreview;
    await withHistoryReader(session, { key, rangeEnd: Buffer.alloc(0) }, async (reader, output) => {
      const bounds = await reader.bounds();
      const columns = new Columns(["REVISION", ...STAMP_HEADINGS, "CHANGE", "VALUE"]);
      let count = 0;
      for await (const batch of versionsOf(reader, bounds, limit, output)) {
        const versions = batch.slice(0, limit - count);
        const stamps = await reader.stamps(versions.map(({ modRevision }) => modRevision));
        const asJson = (version: Version): object => ({
          revision: version.modRevision,
          ...stampJson(stamps.get(version.modRevision)),
          change: changeOf(version),
          ...(version.createRevision === 0 ? {} : bytesJson("value", version.value)),
          ...(version.lease === 0n ? {} : { lease: version.lease.toString(16) }),
        });
        const asCells = (version: Version): string[] => [
          `${version.modRevision}`,
          ...output.cellsOf(stamps.get(version.modRevision)),
          changeOf(version),
          version.createRevision === 0 ? "" : valueText(version.value),
        ];
        if (output.isJson) output.json(versions.map(asJson));
        else output.lines(columns.lines(versions.map(asCells)));
        count += versions.length;
        if (count === limit) break;
      }
      output.explain();
      const { compactRevision } = bounds;
      const compacted = `the history before revision ${compactRevision} is compacted`;
      if (count > 0 && count < limit && compactRevision > 0) output.notice(compacted);
      if (count > 0) return;
      const cause = new Error("for the keys under a prefix: quorate diff PREFIX --since 1h");
      const text = `nothing is kept of the key ${displayText(key)}${compactRevision > 0 ? `; ${compacted}` : ""}`;
      throw new CommandError(EXIT.error, text, { cause });
    });
  },
};

/** One version of a key. `createRevision` is 0 for a deletion. */
type Version = Omit<KeyValue, "version">;

function changeOf({ createRevision, modRevision }: Version): string {
  return createRevision === 0 ? "deleted" : createRevision === modRevision ? "created" : "changed";
}

/** Yields the key's versions, newest first, in batches. */
async function* versionsOf(
  reader: HistoryReader,
  bounds: HistoryBounds,
  limit: number,
  output: Output,
): AsyncGenerator<Version[]> {
  const { key } = reader.range;
  // The key's oldest version may be retained although its own revision is compacted, so read that version at the
  // compaction revision.
  const readsOf = ({ createRevision, modRevision }: Version) =>
    createRevision === 0 ? [] : [{ key, revision: Math.max(modRevision, bounds.compactRevision) }];
  try {
    for (let revision = bounds.revision; ; ) {
      const page = await reader.versions(revision, Math.min(limit, Number.MAX_SAFE_INTEGER));
      if (page === null) return yield* watchedVersionsOf(reader, bounds, output);
      for await (const batch of reader.read(page.versions, readsOf))
        yield batch.map(([version, [kv]]) => kv ?? version);
      if (!page.more) return;
      revision = page.versions.at(-1)!.modRevision - 1;
    }
  } catch (error) {
    if (!(error instanceof CompactedError)) throw error;
    throw new CommandError(EXIT.error, "a compaction has removed versions while they were read: run this again");
  }
}

const BATCH_VERSIONS = 100;

/**
 * Lists the key's versions on a member without the quorate.History service. This fallback uses a watch, for which the
 * member scans its whole history.
 */
async function* watchedVersionsOf(
  reader: HistoryReader,
  bounds: HistoryBounds,
  output: Output,
): AsyncGenerator<Version[]> {
  const { compactRevision, revision } = bounds;
  const rows = new ExternalSorter((a, b) => b.modRevision - a.modRevision);
  try {
    const oldest = compactRevision > 0 ? [{ key: reader.range.key, revision: compactRevision }] : [];
    for await (const batch of reader.read(oldest, (read) => [read])) {
      for (const [, [kv]] of batch) if (kv !== undefined) rows.add(kv, "");
    }
    for await (const changes of changesOf(reader, { firstRevision: compactRevision + 1, lastRevision: revision })) {
      for (const change of changes) rows.add(change, "");
      output.progress(() => `reading the history: revision ${changes[0]!.modRevision} of ${revision}`);
    }
    let batch: Version[] = [];
    for (const row of rows) {
      if (batch.push(row) < BATCH_VERSIONS) continue;
      yield batch;
      batch = [];
    }
    yield batch;
  } finally {
    rows.close();
  }
}
