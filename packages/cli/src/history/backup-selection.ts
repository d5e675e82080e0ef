/** Turns --from into a plan of the backup catalog, for `history`, `diff` and `undelete`. backup-reader.ts reads it. */
import { catalogOf } from "@quorate/backups/catalog/catalog";
import { caveatLines, HISTORIES_SHOWN_MAX, refusalLines } from "@quorate/backups/catalog/explanations";
import { type HistoryBackup, hasAllOf, headOf } from "@quorate/backups/catalog/history";
import type { Refusal } from "@quorate/backups/catalog/outcomes";
import type { OwnCluster } from "@quorate/backups/catalog/own-cluster";
import {
  caveatsOfReading,
  mayHaveIncrements,
  planPeriod,
  planReading,
  planReadingFrom,
  type ReadingPlan,
} from "@quorate/backups/catalog/reading-plan";
import { backupOf, isEncryptedName } from "@quorate/backups/format/backup-names";
import type { FileAddress } from "@quorate/backups/reading/backup-files";
import { printable } from "@quorate/platform/terminal-text";
import {
  askCluster,
  type CatalogRequest,
  errorOfLines,
  gatherCatalog,
  noDestinationText,
} from "../backup/cluster-catalog.ts";
import { sourceOf } from "../backup/source-arguments.ts";
import { CommandError, UsageError } from "../command/errors.ts";
import type { Flag } from "../command/flags.ts";
import { type FlagValues, flag } from "../command/flags.ts";
import type { KeyRange } from "../command/input-parsing.ts";
import { shellQuote } from "../connection/suggested-commands.ts";
import type { Output } from "../session/output-format.ts";
import type { Session } from "../session/session.ts";
import { FROM_ADVICE } from "./backup-reader.ts";
import { type HistoryReader, withHistoryReader } from "./history-reader.ts";
import type { Period } from "./time-range.ts";

export const SOURCE_FLAGS: readonly Flag[] = [
  flag(
    "from",
    "string",
    'a snapshot file, a name from "quorate backup list", a directory or s3:// URL with backups, or "none"',
  ),
  flag("identity", "strings", "files with the age private keys that decrypt encrypted backups"),
];

/** Ends a message about a reading whose gaps may be in backups that a notice has named. */
export const UNSEEN_TEXT =
  "the backups cannot all be read from here, as explained above. To make do with a part, name a local copy or directory with --from";

/** No backups are read. */
export interface Unread {
  /**
   * "none": there are none, or they are not wanted. "unseen": some may have the answer. "skipped": the user has not asked
   * for them, and they need a key or may not exist, which is worth a notice but no failure.
   */
  readonly kind: "none" | "unseen" | "skipped";
  /** A printable clause, which further sentences may follow. It has no final period. */
  readonly why: string;
}

export type Selection = ReadingPlan | Unread;

/**
 * Selects the backups of --from, by default the members'. With a `reader`, they are its cluster's unless --from names
 * one. Rejects with StoreError, or with CommandError if --from is unusable or ambiguous.
 */
export async function selectBackups(
  session: Session,
  reader: HistoryReader | null,
  output: Output,
): Promise<Selection> {
  const typed = session.values.text("from");
  if (typed === "none") return { kind: "none", why: "--from none was given" };
  if (typed === "") return selectOfMembers(session, reader!, await askCluster(session), output);

  const source = sourceOf(typed, session.io.environment);
  if (source.kind === "file") return planOfFile(session, source, output);
  if (source.kind === "name") return planOfName(session, source.name, output);

  const cluster = reader === null ? null : await askCluster(session);
  if (cluster !== null) noticeEmptyStart(cluster, output);

  const catalog = await gatherCatalog(session, { ...requestOf(reader, output), cluster, place: source.place });
  const plan = planReading(catalog);
  if (plan.kind === "plan") return plan;
  if (plan.cause.kind === "absent") return unreadOf(plan);

  throw errorOf(plan);
}

/** Returns the part of `selected` that is to be read for a period, whose beginning is compacted. */
export function selectPeriod(
  values: FlagValues,
  selected: Selection,
  period: Period,
  compactRevision: number,
): Selection {
  const plan = selected.kind === "plan" ? planPeriod(selected, period, compactRevision) : selected;
  if (plan.kind === "refusal") return unreadOf(plan);

  const lacksAuthors = plan.kind === "plan" && !plan.isContinuous && !values.isSet("identity");
  if (!values.isSet("by") || !lacksAuthors) return plan;

  const why =
    "only increments and encrypted backups record who deleted a key, so --by leaves backups out unless --identity is given";
  return { kind: "none", why };
}

/**
 * Like `withHistoryReader`, for `history` and `diff`. `work` gets no reader if --from names a file, or backups that are
 * not of the cluster that responds, so that two histories are never shown as one. It calls `backups` if it needs compacted
 * revisions. Those are the backups of --from, and otherwise the members' if they have increments.
 */
export function withReaderToShow(
  session: Session,
  range: KeyRange,
  work: (reader: HistoryReader | null, backups: () => Promise<Selection>, output: Output) => Promise<void>,
): Promise<void> {
  const from = session.values.text("from");
  if (from === "" && session.values.isSet("from")) throw new UsageError("--from is empty");

  const choose = async (reader: HistoryReader | null, output: Output): Promise<void> => {
    if (from === "") return work(reader, () => selectContinuous(session, reader!, output), output);

    const selected = await selectBackups(session, reader, output);
    if (from === "none") return work(reader, async () => selected, output);
    if (selected.kind === "plan") return work(selected.isNamed ? null : reader, async () => selected, output);
    if (reader === null) throw new CommandError(selected.why);

    output.notice("only the backups are read, because none is of the running cluster");
    return choose(null, output);
  };
  return withHistoryReader(session, range, choose, true);
}

/** Prints why a reading that began with `first` may not be of the history that was meant, and what it could not see. */
export function noticeCaveats(plan: ReadingPlan, first: HistoryBackup, hasGaps: boolean, output: Output): void {
  for (const line of caveatLines(caveatsOfReading(plan, first, hasGaps))) output.notice(printable(line));
}

/** Says that --from, if it was given, is not needed because the member's history covers the period. Rejects with StoreError. */
export async function noticeUnusedSource(session: Session, output: Output): Promise<void> {
  if (!session.values.isSet("from")) return;

  output.notice("the history reaches back far enough: no backup is read");
  if (session.values.text("from") !== "none") noticeEmptyStart(await askCluster(session), output);
}

/** The history of a cluster that has lost its data is whole, and shows no deletion. */
function noticeEmptyStart({ members }: OwnCluster, output: Output): void {
  if (members.every(({ report }) => report.abandoned === undefined)) return;

  const advice =
    'history and diff read them if --from names the oldest of those backups, and "quorate cluster status" says how to restore them';
  output.notice(`this cluster began empty, and its history lacks the writes of earlier backups: ${advice}`);
}

/** Without increments, no destination is even listed, because it may be slow or out of reach. */
async function selectContinuous(session: Session, reader: HistoryReader, output: Output): Promise<Selection> {
  const cluster = await askCluster(session);
  if (!mayHaveIncrements(cluster)) return withoutIncrements(cluster);

  const selected = await selectOfMembers(session, reader, cluster, output);
  if (selected.kind !== "plan") return selected;

  const isLocked = !session.values.isSet("identity") && selected.backups.some(({ name }) => isEncryptedName(name));
  if (!isLocked) return selected;

  const why = "the continuous backup has older changes, and is encrypted: --identity names the file with its key";
  return { kind: "skipped", why };
}

function withoutIncrements({ silent }: OwnCluster): Unread {
  if (silent.length === 0) return { kind: "none", why: "no member has --backup-continuous" };

  const why = `${silent.join(" and ")} could not be asked for a continuous backup with older changes; ${FROM_ADVICE}`;
  return { kind: "skipped", why: printable(why) };
}

async function selectOfMembers(
  session: Session,
  reader: HistoryReader,
  cluster: OwnCluster,
  output: Output,
): Promise<Selection> {
  if (cluster.members.length === 0) {
    return { kind: "none", why: printable(`${noDestinationText(cluster)}; ${FROM_ADVICE}`) };
  }

  const plan = planReading(await gatherCatalog(session, { ...requestOf(reader, output), cluster }));
  return plan.kind === "plan" ? plan : unreadOf(plan);
}

async function planOfFile(session: Session, file: FileAddress, output: Output): Promise<ReadingPlan> {
  const mayHaveChain = backupOf(file.name) !== null;
  const catalog = mayHaveChain
    ? await gatherCatalog(session, { ...requestOf(null, output), cluster: null, place: file.place })
    : catalogOf({ sources: [], cluster: null });

  return orThrow(planReadingFrom(catalog, file));
}

async function planOfName(session: Session, name: string, output: Output): Promise<ReadingPlan> {
  const catalog = await gatherCatalog(session, { ...requestOf(null, output), cluster: await askCluster(session) });
  const backup = catalog.archive.find(name);
  if (backup !== undefined) return orThrow(planReadingFrom(catalog, backup));

  // The permission to read a file does not depend on the permission to list.
  const unlisted = catalog.unseen.find((each) => each.kind === "unreadable");
  const isOnlyPlace = unlisted !== undefined && catalog.places.length === 1;
  if (isOnlyPlace) return orThrow(planReadingFrom(catalog, { place: unlisted.place, name }));

  const where =
    catalog.unseen.length === 0 ? "no member lists it" : "it is not among the backups that can be read from here";
  throw errorOfLines([`${name} is not a local file, and ${where}`, ...caveatLines(catalog.unseen)]);
}

function requestOf(reader: HistoryReader | null, output: Output): Omit<CatalogRequest, "cluster"> {
  const onWait = (text: string): void => output.notice(text);
  if (reader === null) return { onWait };

  return { onWait, revisionOfCluster: async () => (await reader.header()).revision };
}

function orThrow(plan: ReadingPlan | Refusal): ReadingPlan {
  if (plan.kind === "refusal") throw errorOf(plan);
  return plan;
}

function errorOf(refusal: Refusal): CommandError {
  return errorOfLines(linesOf(refusal));
}

function unreadOf(refusal: Refusal): Unread {
  const [headline, ...rest] = linesOf(refusal).map((line) => line.trim());
  const isAbsent = refusal.cause.kind === "absent";
  const clause = isAbsent ? `${headline}; ${FROM_ADVICE}` : headline!;

  const why = [`${clause}.`, ...rest].join(" ").replace(/\.$/, "");
  const isCertain = isAbsent && refusal.caveats.every(({ kind }) => kind === "others");
  return { kind: isCertain ? "none" : "unseen", why: printable(why) };
}

/** These commands read from a named backup onward, so a choice names the oldest that only one of the histories has. */
function linesOf(refusal: Refusal): string[] {
  if (refusal.cause.kind !== "ambiguous") return refusalLines(refusal);

  const histories = refusal.cause.histories.slice(0, HISTORIES_SHOWN_MAX);
  const isExclusive = (backup: HistoryBackup): boolean =>
    histories.filter((history) => hasAllOf(history, backup)).length === 1;
  const firsts = histories.map((history) => {
    const head = headOf(history);
    return history.backups.find((each) => each.link && each.series === head.series && isExclusive(each)) ?? head;
  });

  const choices = firsts.map(({ place, name }) => `--from ${shellQuote(`${place}/${name}`)}`);
  return [`several clusters share ${firsts[0]!.place}: choose one with ${choices.join(" or ")}`];
}
