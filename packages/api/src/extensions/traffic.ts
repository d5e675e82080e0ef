/** The messages of quorate.Traffic, which tells what clients have asked of one member, and how members and `quorate top` sum them. */
import { ResponseHeader } from "../messages/cluster.ts";
import { bound, embedded, int64, type MessageType, message, repeated, string } from "../messages/message-type.ts";

/** The client, method and prefix of a row, as printable text with Go's escapes. A table leaves "" in the names that it sums over. */
export interface UsageNames {
  /** "" if nobody was logged in. */
  readonly user: string;
  /** The client's IP address, or "local" for a Unix socket. */
  readonly address: string;
  /** The user agent of the connection's first call; "" if it told none. */
  readonly program: string;
  /** As in "Range" and "LeaseGrant". */
  readonly method: string;
  /** As in "app/*"; "*" for all keys, and "" for calls that name none. */
  readonly prefix: string;
}

export interface UsageFigures {
  /** On a stream, each request counts. */
  calls: number;
  /** How long the calls took, added up. Those that wait for other clients, such as watches and locks, take no time. */
  timeMicros: number;
  /** Bytes of protobuf, whichever face was used. */
  bytesIn: number;
  bytesOut: number;
  /** Keys that reads of ranges have gone through, also if they were only counted. */
  scannedKeys: number;
  /** Keys that were put or deleted. */
  changes: number;
}

export interface Usage extends UsageNames, UsageFigures {}
export const Usage: MessageType<Usage> = message("quorate.Usage", {
  user: string(1),
  address: string(2),
  program: string(3),
  method: string(4),
  prefix: string(5),
  calls: int64(6),
  timeMicros: int64(7, "time_micros"),
  bytesIn: int64(8, "bytes_in"),
  bytesOut: int64(9, "bytes_out"),
  scannedKeys: int64(10, "scanned_keys"),
  changes: int64(11),
});

export interface TopRequest {
  /** How far to look back. It is a duration so that the clocks of member and client need not agree. */
  readonly lastMs: number;
}
export const TopRequest: MessageType<TopRequest> = message("quorate.TopRequest", { lastMs: bound(1, "last_ms") });

/** The names that tell the rows of each table apart. */
export const USAGE_TABLES = {
  details: ["user", "address", "program", "method", "prefix"],
  clients: ["user", "address", "program"],
  methods: ["method"],
  prefixes: ["prefix"],
} as const;
export type UsageTable = keyof typeof USAGE_TABLES;

/** Every table has the same sums. */
export type UsageTables = Readonly<Record<UsageTable, readonly Usage[]>>;

export interface TopResponse extends UsageTables {
  readonly header: ResponseHeader | undefined;
  /** How far the tables look back: a little further than was asked, because buckets are not split, or as far as the member knows. */
  readonly coveredMs: number;
  /** How far back the member knows. */
  readonly knownMs: number;
}
export const TopResponse: MessageType<TopResponse> = message("quorate.TopResponse", {
  header: embedded(1, () => ResponseHeader),
  coveredMs: int64(2, "covered_ms"),
  knownMs: int64(3, "known_ms"),
  details: repeated(embedded(4, () => Usage)),
  clients: repeated(embedded(5, () => Usage)),
  methods: repeated(embedded(6, () => Usage)),
  prefixes: repeated(embedded(7, () => Usage)),
});

/** All names of the row that sums what a table has no room for. */
export const OTHERS = "(others)";

/** Equal for the rows that `table` sums into one. */
export function usageIdOf(row: UsageNames, table: UsageTable): string {
  if (table === "methods") return row.method;
  if (table === "prefixes") return row.prefix;
  const client = `${row.user}\n${row.address}\n${row.program}`;
  return table === "clients" ? client : `${client}\n${row.method}\n${row.prefix}`;
}

/**
 * Sums `rows` by the names of `table`, into new rows: the `limit` heaviest in order, and then {@link OTHERS} if there is a rest. A row
 * weighs as much as its shares of all figures together, so that what stands out in any of them stays; `by` names a single figure.
 */
export function summedUsage(rows: Iterable<Usage>, table: UsageTable, limit: number, by?: keyof UsageFigures): Usage[] {
  const others = emptyRow(ALL_OTHERS, table);
  const total = emptyRow(ALL_OTHERS, table);
  const sums = new Map([[usageIdOf(others, table), others]]);
  for (const row of rows) {
    const id = usageIdOf(row, table);
    let sum = sums.get(id);
    if (sum === undefined) {
      sum = emptyRow(row, table);
      sums.set(id, sum);
    }
    add(sum, row);
    add(total, row);
  }
  const ranked = [...sums.values()]
    .slice(1)
    .map((row) => ({ row, weight: by === undefined ? weightOf(row, total) : row[by] }))
    .sort((a, b) => b.weight - a.weight)
    .map(({ row }) => row);
  for (const row of ranked.splice(limit)) add(others, row);
  return weightOf(others, total) > 0 ? [...ranked, others] : ranked;
}

const ALL_OTHERS: UsageNames = { user: OTHERS, address: OTHERS, program: OTHERS, method: OTHERS, prefix: OTHERS };

function emptyRow({ user, address, program, method, prefix }: UsageNames, table: UsageTable): Usage {
  const hasClient = table === "details" || table === "clients";
  return {
    user: hasClient ? user : "",
    address: hasClient ? address : "",
    program: hasClient ? program : "",
    method: table === "details" || table === "methods" ? method : "",
    prefix: table === "details" || table === "prefixes" ? prefix : "",
    calls: 0,
    timeMicros: 0,
    bytesIn: 0,
    bytesOut: 0,
    scannedKeys: 0,
    changes: 0,
  };
}

function add(sum: UsageFigures, row: UsageFigures): void {
  sum.calls += row.calls;
  sum.timeMicros += row.timeMicros;
  sum.bytesIn += row.bytesIn;
  sum.bytesOut += row.bytesOut;
  sum.scannedKeys += row.scannedKeys;
  sum.changes += row.changes;
}

/** Each share is taken of a considerable amount at least: the only put of a quiet minute must not outweigh a gigabyte of reads. */
function weightOf(row: UsageFigures, total: UsageFigures): number {
  return (
    row.calls / Math.max(total.calls, 1e4) +
    row.timeMicros / Math.max(total.timeMicros, 1e8) +
    row.bytesIn / Math.max(total.bytesIn, 1e7) +
    row.bytesOut / Math.max(total.bytesOut, 1e7) +
    row.scannedKeys / Math.max(total.scannedKeys, 1e6) +
    row.changes / Math.max(total.changes, 1e4)
  );
}
