/**
 * The messages of quorate.Traffic, which reports one member's traffic per client. Also the code that sums traffic rows,
 * which both members and the `quorate top` command use.
 */
import { ResponseHeader } from "../messages/cluster.ts";
import { bound, embedded, int64, type MessageType, message, repeated, string } from "../messages/message-type.ts";

/**
 * The labels that identify one row of traffic statistics: client, method and key prefix. Each is printable text with
 * Go's escapes. A label is "" if the row's table is not grouped by that label.
 */
export interface UsageNames {
  /** The user, or "" if unauthenticated. */
  readonly user: string;
  /** The client's IP address, or "local" for a Unix socket. */
  readonly address: string;
  /** The user agent of the connection's first call; "" if it sent none. */
  readonly program: string;
  /** The RPC method, such as "Range" or "LeaseGrant". */
  readonly method: string;
  /** The key prefix, such as "app/*". "*" means all keys, and "" a call without keys. */
  readonly prefix: string;
}

export interface UsageFigures {
  /** The number of calls. Each request on a stream counts as one. */
  calls: number;
  /** The total duration of the calls. Calls that block on other clients, such as watches and locks, count as zero. */
  timeMicros: number;
  /** The sizes of requests and responses in protobuf encoding, even if the client used another format, such as JSON. */
  bytesIn: number;
  bytesOut: number;
  /** The number of keys that range reads scanned, including keys that were only counted. */
  scannedKeys: number;
  /** The number of keys that were put or deleted. */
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
  /**
   * How far back the traffic report should reach, in milliseconds. It is a duration rather than a start time, so the
   * clocks of member and client need not agree.
   */
  readonly lastMs: number;
}
export const TopRequest: MessageType<TopRequest> = message("quorate.TopRequest", { lastMs: bound(1, "last_ms") });

/** The tables of a traffic report, each with the labels (such as user or method) by which it groups calls into rows. */
export const USAGE_TABLES = {
  details: ["user", "address", "program", "method", "prefix"],
  clients: ["user", "address", "program"],
  methods: ["method"],
  prefixes: ["prefix"],
} as const;
export type UsageTable = keyof typeof USAGE_TABLES;

/** The same traffic, grouped in different ways. All tables have the same totals. */
export type UsageTables = Readonly<Record<UsageTable, readonly Usage[]>>;

export interface TopResponse extends UsageTables {
  readonly header: ResponseHeader | undefined;
  /**
   * The time span that the traffic report covers. It can be slightly longer than requested, because traffic is recorded
   * in fixed intervals. It never exceeds the member's recorded history (`knownMs`).
   */
  readonly coveredMs: number;
  /** The length of the traffic history that the member has. */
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

/** The label of the last row of a traffic table. That row sums all rows that exceed the table's row limit. */
export const OTHERS = "(others)";

/**
 * Returns a string that identifies the group to which a row of traffic statistics belongs in `table`. Rows with the
 * same string are summed.
 */
export function usageIdOf(row: UsageNames, table: UsageTable): string {
  if (table === "methods") return row.method;
  if (table === "prefixes") return row.prefix;
  const client = `${row.user}\n${row.address}\n${row.program}`;
  return table === "clients" ? client : `${client}\n${row.method}\n${row.prefix}`;
}

/**
 * Sums rows of traffic statistics, grouped by the labels of `table`. Returns new rows: the top `limit` in descending
 * order, then one {@link OTHERS} row for any remainder.
 *
 * If `by` is given, rows are ranked by that metric. Otherwise a row's score is its share of all calls, plus its share
 * of all bytes, and so on for each metric. That keeps any row that stands out in a single metric.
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

/**
 * Returns the score by which a row of traffic statistics is ranked: its share of all calls, plus its share of all
 * bytes, and so on for each metric. Small totals are raised to a minimum first. Otherwise the only put in a quiet
 * minute would outrank a gigabyte of reads.
 */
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
