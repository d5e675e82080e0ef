/**
 * `quorate history KEY`: lists the retained versions of one key, newest first, each with the time and caller of the
 * write. Those that the member has compacted come from backups and increments.
 */
import type { Stamp } from "@quorate/api/messages";
import type { ReadingPlan } from "@quorate/backups/catalog/reading-plan";
import { CompactedError } from "@quorate/client";
import { CommandError, UsageError } from "../../command/errors.ts";
import { flag } from "../../command/flags.ts";
import { bytesOf } from "../../command/input-parsing.ts";
import {
  type BackupsRequest,
  endText,
  type Gap,
  gapText,
  identitiesOf,
  readBackups,
} from "../../history/backup-reader.ts";
import { noticeCaveats, SOURCE_FLAGS, withReaderToShow } from "../../history/backup-selection.ts";
import { changesOf } from "../../history/change-stream.ts";
import { ExternalSorter, type Version } from "../../history/external-sort.ts";
import type { HistoryBounds, HistoryReader } from "../../history/history-reader.ts";
import { yamlWriterOf } from "../../history/yaml-output.ts";
import { ENCRYPTION_FLAG } from "../../object-decoding/object-flags.ts";
import {
  batchesOf,
  bytesJson,
  Columns,
  displayText,
  type Output,
  STAMP_HEADINGS,
  stampJson,
  valuePreview,
} from "../../session/output-format.ts";
import type { Session } from "../../session/session.ts";
import { type CtlCommand, onlyOperand } from "../../session/session-command.ts";

export const history: CtlCommand = {
  name: "history",
  operands: "<key>",
  summary: "Shows when a key was changed, and by whom",
  description: `Shows every version of a key that is kept, newest first and deletions included: when it was
written, by which user, from which address and by which request.

Compacted versions come from the members' continuous backup, or from what --from names, which needs no
running member. "--from none" leaves them out.

For many keys, "quorate diff PREFIX" shows what has changed, and "quorate undelete PREFIX" who has
deleted them.`,
  examples: `quorate history app/config
quorate history app/config --limit 1 --values   # who wrote it last, and the whole value
quorate history app/config -w json              # a line of JSON for each version
quorate history /registry/configmaps/shop/web -w yaml   # as kubectl shows it
quorate history app/config --from snapshot.db`,
  flags: [
    flag("limit", "uint", "show only so many versions (default: all)", "0"),
    flag("values", "bool", "show whole values, and not only their beginnings", "false"),
    ...SOURCE_FLAGS,
    ENCRYPTION_FLAG,
  ],
  writesYaml: true,
  async run(session, operands) {
    const key = bytesOf(onlyOperand(operands, "history takes one key"));
    if (key.length === 0) throw new UsageError("the key is empty");
    const limit = Number(session.values.integer("limit")) || Number.POSITIVE_INFINITY;
    const range = { key, rangeEnd: Buffer.alloc(0) };
    session.io.keepOutPrivate?.();
    await withReaderToShow(session, range, async (reader, backups, output) => {
      const print = await printerOf(session, output);
      let count = 0;
      let oldestRevision = Number.POSITIVE_INFINITY;
      /** Returns true if more versions are wanted. */
      const show = (batch: readonly Version[]): boolean => {
        const versions = batch.slice(0, limit - count);
        print(versions);
        count += versions.length;
        oldestRevision = versions.at(-1)?.modRevision ?? oldestRevision;
        return count < limit;
      };

      const compactRevision =
        reader === null ? Number.POSITIVE_INFINITY : await showRetained(reader, limit, show, output);
      let coverage: Coverage = { compactRevision, isCertain: true };
      const source = count < limit && compactRevision > 0 ? await backups() : null;
      if (source?.kind === "plan") {
        const lastRevision = Math.min(compactRevision, oldestRevision - 1);
        coverage = await showStored(session, source, { range, lastRevision }, show, output);
      } else if (source !== null && source.kind !== "none") {
        output.notice(source.why);
        coverage = { compactRevision, isCertain: false };
      }

      output.explain();
      if (count === 0) throw noVersionError(key, coverage);
      if (count < limit && coverage.compactRevision > 0) output.notice(compactedText(coverage));
    });
  },
};

/** How much of a key's past was searched. */
interface Coverage {
  /** Nothing before this revision was read; 0 if the history is whole. */
  readonly compactRevision: number;
  /** False if backups that were not read may have further versions. */
  readonly isCertain: boolean;
}

function compactedText({ compactRevision }: Coverage): string {
  return `the history before revision ${compactRevision} is compacted`;
}

function noVersionError(key: Uint8Array, coverage: Coverage): CommandError {
  if (!coverage.isCertain) {
    return new CommandError(`the key ${displayText(key)} is not in the part of the history that could be read`);
  }

  const compacted = coverage.compactRevision > 0 ? `; ${compactedText(coverage)}` : "";
  const cause = new Error("for the keys under a prefix: quorate diff PREFIX --since 1h");
  return new CommandError(`nothing is kept of the key ${displayText(key)}${compacted}`, { cause });
}

/** Prints versions, newest first. Returns true if more are wanted. */
type Show = (versions: readonly Version[]) => boolean;

async function printerOf(session: Session, output: Output): Promise<(versions: readonly Version[]) => void> {
  const yaml = await yamlWriterOf(session);
  const valueText = session.values.isTrue("values") ? displayText : valuePreview;
  const columns = new Columns(["REVISION", ...STAMP_HEADINGS, "CHANGE", "VALUE"]);
  const factsOf = (version: Version): object => ({
    revision: version.modRevision,
    ...stampJson(version.stamp),
    change: changeOf(version),
  });
  const asJson = (version: Version): object => ({
    ...factsOf(version),
    ...(version.createRevision === 0 ? {} : bytesJson("value", version.value)),
    ...(version.lease === 0n ? {} : { lease: version.lease.toString(16) }),
  });
  const asCells = (version: Version): string[] => [
    `${version.modRevision}`,
    ...output.cellsOf(version.stamp),
    changeOf(version),
    version.createRevision === 0 ? "" : valueText(version.value),
  ];
  if (yaml !== null) return (versions) => output.lines(versions.map((each) => yaml.version(factsOf(each), each)));
  if (output.isJson) return (versions) => output.json(versions.map(asJson));
  return (versions) => output.lines(columns.lines(versions.map(asCells)));
}

/** Shows the versions that the member has, and returns its compaction revision. */
async function showRetained(reader: HistoryReader, limit: number, show: Show, output: Output): Promise<number> {
  const bounds = await reader.bounds();
  for await (const batch of versionsOf(reader, bounds, limit, output)) {
    const stamps = await reader.stamps(batch.map(({ modRevision }) => modRevision));
    if (!show(batch.map((version) => ({ ...version, stamp: stamps.get(version.modRevision) })))) break;
  }
  return bounds.compactRevision;
}

/**
 * Shows the versions up to `lastRevision` that the backups have, and prints a notice for each gap. It goes back one
 * backup at a time, so that the newest versions appear first and --limit spares the rest.
 */
async function showStored(
  session: Session,
  source: ReadingPlan,
  { range, lastRevision }: Pick<BackupsRequest, "range" | "lastRevision">,
  show: Show,
  output: Output,
): Promise<Coverage> {
  const { backups } = source;
  const access = { identities: await identitiesOf(session.values), environment: session.io.environment };
  const firstWithIncrements = backups.findIndex(({ link }) => link !== undefined);
  const first = session.values.isSet("from") ? 0 : firstWithIncrements < 0 ? backups.length : firstWithIncrements;

  let oldestRead = backups.at(-1)!;
  let baseRevision = lastRevision;
  let hasGaps = false;
  let wantsMore = true;
  const gap = (each: Gap): void => {
    if (each.after === 0) {
      baseRevision = each.until;
      return;
    }
    hasGaps = true;
    output.notice(gapText(each));
  };

  for (let at = backups.length - 1; at >= first && lastRevision > 1 && wantsMore; at--) {
    if (at > first && backups[at]!.revision > lastRevision) continue;

    oldestRead = backups[at]!;
    const rows = new ExternalSorter(newestFirst);
    try {
      const take = (record: Version, stamp: Stamp | undefined): void => rows.add(record, "", 0, stamp);
      const request = { ...access, range, lastRevision, gap };
      const result = await readBackups({ ...source, backups: backups.slice(at) }, request, take, output);

      const { revision } = result;
      const why = endText(source, result);
      if (lastRevision === Number.POSITIVE_INFINITY) output.notice(`later changes are unknown: ${why}`);
      else if (revision < lastRevision) gap({ after: revision, until: lastRevision, why });

      lastRevision = Math.min(lastRevision, baseRevision);
      for (const batch of batchesOf(rows)) {
        wantsMore = show(batch);
        if (!wantsMore) break;
        lastRevision = Math.min(lastRevision, batch.at(-1)!.modRevision - 1);
      }
    } finally {
      rows.close();
    }
  }

  const compactRevision = baseRevision > 1 && lastRevision > 1 ? baseRevision : 0;
  const isIncomplete = hasGaps || (wantsMore && compactRevision > 0);
  noticeCaveats(source, oldestRead, isIncomplete || source.choice === null, output);
  return { compactRevision, isCertain: !hasGaps && (!isIncomplete || source.catalog.unseen.length === 0) };
}

function newestFirst(a: Version, b: Version): number {
  return b.modRevision - a.modRevision;
}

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
    for (let revision = bounds.revision; ;) {
      const page = await reader.versions(revision, Math.min(limit, Number.MAX_SAFE_INTEGER));
      if (page === null) return yield* watchedVersionsOf(reader, bounds, output);
      for await (const batch of reader.read(page.versions, readsOf))
        yield batch.map(([version, [kv]]) => kv ?? version);
      if (!page.more) return;
      revision = page.versions.at(-1)!.modRevision - 1;
    }
  } catch (error) {
    if (!(error instanceof CompactedError)) throw error;
    throw new CommandError("a compaction has removed versions while they were read: run this again");
  }
}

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
  const rows = new ExternalSorter(newestFirst);
  try {
    const oldest = compactRevision > 0 ? [{ key: reader.range.key, revision: compactRevision }] : [];
    for await (const batch of reader.read(oldest, (read) => [read])) {
      for (const [, [kv]] of batch) if (kv !== undefined) rows.add(kv, "");
    }
    for await (const changes of changesOf(reader, { firstRevision: compactRevision + 1, lastRevision: revision })) {
      for (const change of changes) rows.add(change, "");
      output.progress(() => `reading the history: revision ${changes[0]!.modRevision} of ${revision}`);
    }
    yield* batchesOf(rows);
  } finally {
    rows.close();
  }
}
