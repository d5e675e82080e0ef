/** Formats the database's usage and its largest prefixes, as text or as JSON. */

import type { PrefixSpace, SpaceByPrefixResponse, SpaceUsageResponse } from "@quorate/api/messages";
import { localTimeText, sizeText } from "@quorate/platform/formats";
import { tableLines } from "@quorate/platform/table";
import { quoted } from "../command/go-formatting.ts";
import { escapeForTerminal } from "../command/terminal.ts";
import type { Voter } from "./member-usage.ts";

const MEASURES = ["liveBytes", "historyBytes", "writtenBytes"] as const;
const FIGURES = [...MEASURES, "earlierLiveBytes", "keyCount"] as const;
type Figures = Pick<PrefixSpace, (typeof FIGURES)[number]>;

/**
 * A prefix gets a row in the table if it accounts for at least this fraction of the bytes in live keys, in history, or
 * in recent writes. The table has at most ROWS_MAX rows.
 */
const SHOWN_SHARE = 0.02;
const ROWS_MAX = 24;
/** An empty store with a few users takes less than this. */
const TABLES_BYTES_MIN = 64 * 1024;
const HEADINGS = ["LIVE", "HISTORY", "GROWTH", "WRITTEN", "KEYS"];

/** Formats the whole report. `requestedMs` is the time from which the user wanted growth to be measured. */
export function reportText(report: SpaceByPrefixResponse, requestedMs: number): string {
  const usage = report.usage!;
  const from = usage.compactRevision > 0 ? `, from revision ${usage.compactRevision} on` : "";
  const shortened = usage.compactsForSpace ? "; the oldest is compacted automatically" : "";
  return [
    `Live     ${shareText(usage.liveBytes, usage.quotaBytes)}`,
    ...tablesLine(report),
    `History  ${shareText(usage.historyBytes, usage.historyLimitBytes)}${from}${shortened}`,
    `Growth   ${sinceText(report, requestedMs)}`,
    "",
    tableText(report),
  ].join("\n");
}

/** Says how much of the live bytes are in no key, if that is much. The table of prefixes does not show them. */
function tablesLine({ usage, total }: SpaceByPrefixResponse): string[] {
  const bytes = usage!.liveBytes - total!.liveBytes;
  const isMuch = bytes >= TABLES_BYTES_MIN && bytes >= usage!.liveBytes / 10;
  return total!.prefix.length === 0 && isMuch
    ? [`         ${sizeText(bytes)} of that in leases, users and metadata`]
    : [];
}

/** Formats the table: the requested prefix, followed by its largest sub-prefixes, each indented under its parent. */
export function tableText({ total, parts }: Pick<SpaceByPrefixResponse, "total" | "parts">): string {
  const all = total!;
  const shareOf = (part: PrefixSpace): number => Math.max(...MEASURES.map((each) => part[each] / (all[each] || 1)));
  // Keep the largest prefixes. A parent prefix is at least as large as its sub-prefixes and sorts before them, so no
  // sub-prefix is shown without its parent.
  const heaviest = new Set(parts.toSorted((a, b) => shareOf(b) - shareOf(a)).slice(0, ROWS_MAX));
  const shown = parts.filter((part) => heaviest.has(part) && shareOf(part) >= SHOWN_SHARE);
  const root = treeOf(all, shown);
  const rows = [[...HEADINGS, "PREFIX"], ...rowsOf(root, "")];
  if (root.parts.length > 0) {
    const rest = Object.fromEntries(
      FIGURES.map((each) => [each, root.parts.reduce((left, { space }) => left - space[each], all[each])]),
    ) as Figures;
    if (rest.liveBytes + rest.historyBytes > 0) rows.push([...cellsOf(rest), "  (others)"]);
  }
  const lines = tableLines(rows, { align: (column) => (column < HEADINGS.length ? "right" : "left") });
  return `${lines.join("\n")}\n`;
}

export function reportJson({ header, usage, total, parts, sinceRevision, sinceMs }: SpaceByPrefixResponse): object {
  const rowOf = ({
    prefix,
    isKey,
    keyCount,
    liveBytes,
    historyBytes,
    earlierLiveBytes,
    writtenBytes,
  }: PrefixSpace): object => ({
    prefix: Buffer.from(prefix).toString(),
    prefixBase64: Buffer.from(prefix).toString("base64"),
    isKey,
    keyCount,
    liveBytes,
    historyBytes,
    growthBytes: liveBytes - earlierLiveBytes,
    writtenBytes,
  });
  return {
    revision: header!.revision,
    ...usageJson(usage!),
    sinceRevision,
    since: sinceMs === 0 ? null : new Date(sinceMs).toISOString(),
    total: rowOf(total!),
    parts: parts.map(rowOf),
  };
}

function usageJson({
  liveBytes,
  quotaBytes,
  historyBytes,
  historyLimitBytes,
  compactRevision,
}: SpaceUsageResponse): object {
  return { liveBytes, quotaBytes, historyBytes, historyLimitBytes, compactRevision };
}

/** Formats a voter's usage as one line, without a newline. */
export function voterText({ name, state }: Voter): string {
  const shown = nameText(Buffer.from(name));
  if (state === null) return `${shown} does not answer`;
  const { usage, status } = state;
  if (usage === null) {
    const quota = status.dbSizeQuota > 0 ? ` of ${sizeText(status.dbSizeQuota)}` : "";
    return `${shown}: database ${sizeText(status.dbSize)}${quota}, ${sizeText(status.dbSizeInUse)} in use`;
  }
  return `${shown}: live ${shareText(usage.liveBytes, usage.quotaBytes)}, history ${shareText(usage.historyBytes, usage.historyLimitBytes)}`;
}

export function voterJson({ id, name, state }: Voter): object {
  const sizes = state === null ? {} : { dbSizeBytes: state.status.dbSize, ...(state.usage && usageJson(state.usage)) };
  return { id: id.toString(16), name, isAnswering: state !== null, ...sizes };
}

/** Formats a key or prefix for a single line: unchanged if it is plain text, otherwise quoted. */
export function nameText(name: Uint8Array): string {
  const text = escapeForTerminal(name);
  return /^[^\s"\\]+$/.test(text) ? text : quoted(name);
}

function shareText(bytes: number, limitBytes: number): string {
  if (limitBytes < 0) return `${sizeText(bytes)}, no limit`;
  return `${sizeText(bytes)} of ${sizeText(limitBytes)} (${Math.round((100 * bytes) / limitBytes)} %)`;
}

function sinceText({ sinceMs, sinceRevision }: SpaceByPrefixResponse, requestedMs: number): string {
  if (sinceMs === 0) return `since revision ${sinceRevision}, whose time is not known`;
  return `since ${localTimeText(sinceMs)}${sinceMs === requestedMs ? "" : ", where the history begins"}`;
}

interface Tree {
  readonly space: PrefixSpace;
  readonly parts: Tree[];
}

/**
 * Builds the prefix tree. `parts` must be sorted in ascending order, so that each prefix precedes the prefixes that it
 * contains.
 */
function treeOf(total: PrefixSpace, parts: readonly PrefixSpace[]): Tree {
  const path: Tree[] = [{ space: total, parts: [] }];
  for (const space of parts) {
    while (path.length > 1 && !contains(path.at(-1)!.space, space)) path.pop();
    const tree = { space, parts: [] };
    path.at(-1)!.parts.push(tree);
    path.push(tree);
  }
  return path[0]!;
}

function contains({ prefix, isKey }: PrefixSpace, other: PrefixSpace): boolean {
  return !isKey && Buffer.compare(prefix, other.prefix.subarray(0, prefix.length)) === 0;
}

function rowsOf({ space, parts }: Tree, indent: string): string[][] {
  const name = space.prefix.length === 0 ? "(all keys)" : nameText(space.prefix);
  const bytesOf = (tree: Tree): number => tree.space.liveBytes + tree.space.historyBytes;
  const below = parts.toSorted((a, b) => bytesOf(b) - bytesOf(a)).flatMap((part) => rowsOf(part, `${indent}  `));
  return [[...cellsOf(space), `${indent}${name}`], ...below];
}

function cellsOf({ liveBytes, historyBytes, earlierLiveBytes, writtenBytes, keyCount }: Figures): string[] {
  const grownBytes = liveBytes - earlierLiveBytes;
  const growth = `${grownBytes > 0 ? "+" : grownBytes < 0 ? "-" : ""}${sizeText(Math.abs(grownBytes))}`;
  return [
    sizeText(liveBytes),
    sizeText(historyBytes),
    growth,
    sizeText(writtenBytes),
    keyCount.toLocaleString("en-US"),
  ];
}
