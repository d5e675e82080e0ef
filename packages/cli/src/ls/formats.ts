/** Prints the entries of `quorate ls`: their names, or with -l also the details of each key, which it reads. */
import type { KeyValue, Stamp } from "@quorate/api/messages";
import { type Cluster, methods } from "@quorate/client/cluster";
import { sizeText } from "@quorate/platform/formats";
import type { HistoryReader } from "../history/history-reader.ts";
import { bytesJson, Columns, displayText, type Output, STAMP_HEADINGS, stampJson } from "../session/output-format.ts";
import type { Entry } from "./level.ts";
import { nullIfDenied } from "./permissions.ts";

/** Prints the next batch of entries. Rejects with StoreError. */
export type PrintEntries = (entries: readonly Entry[]) => Promise<void>;

interface Details {
  readonly kv: KeyValue;
  readonly stamp: Stamp | undefined;
  /** The remaining TTL of the key's lease; null without a lease, or if the user may not read that lease. */
  readonly ttlSeconds: number | null;
}

const DETAIL_HEADINGS = ["SIZE", "TTL", "REVISION", ...STAMP_HEADINGS];

/** Prints one name a line. */
export function shortFormat(output: Output): PrintEntries {
  return async (entries) => {
    if (output.isJson) output.json(entries.map(entryJson));
    else output.lines(entries.map(({ name }) => displayText(name)));
  };
}

/** Prints a table. Reads each key whole at `revision`, because etcd's API tells no size without the value. */
export function longFormat(output: Output, reader: HistoryReader, revision: number): PrintEntries {
  const columns = new Columns([...DETAIL_HEADINGS, "KEY"]);
  const readsOf = ({ name, type }: Entry) => (type === "key" ? [{ key: name, revision }] : []);

  return async (entries) => {
    const rows: string[][] = [];
    for await (const batch of reader.read(entries, readsOf)) {
      const kvs = batch.flatMap(([, [kv]]) => kv ?? []);
      const stamps = await reader.stamps(kvs.map((kv) => kv.modRevision));
      const ttls = await ttlsOf(reader.cluster, kvs);

      const objects: object[] = [];
      for (const [entry, [kv]] of batch) {
        const details = kv && { kv, stamp: stamps.get(kv.modRevision), ttlSeconds: ttls.get(kv.lease) ?? null };
        if (output.isJson) objects.push({ ...entryJson(entry), ...detailJson(details) });
        else rows.push([...detailCells(details, output), displayText(entry.name)]);
      }
      output.json(objects);
    }

    output.lines(columns.lines(rows));
  };
}

/** Returns the seconds left by lease: 0 if it has ended since the list's revision, none if the user may not ask. */
async function ttlsOf(cluster: Cluster, kvs: readonly KeyValue[]): Promise<Map<bigint, number>> {
  const leases = new Set(kvs.map((kv) => kv.lease));
  leases.delete(0n);

  const ttls = new Map<bigint, number>();
  const calls = [...leases].map(async (id) => {
    const response = await cluster.call(methods.leaseTimeToLive, { ID: id }).catch(nullIfDenied);
    if (response !== null) ttls.set(id, Math.max(0, response.TTL));
  });
  await Promise.all(calls);

  return ttls;
}

function entryJson({ name, type }: Entry): object {
  return { ...bytesJson("key", name), type };
}

function detailJson(details: Details | undefined): object {
  if (details === undefined) return {};

  const { kv, stamp, ttlSeconds } = details;
  const lease = kv.lease === 0n ? null : kv.lease.toString(16);
  return { sizeBytes: kv.value.length, lease, ttlSeconds, revision: kv.modRevision, ...stampJson(stamp) };
}

function detailCells(details: Details | undefined, output: Output): string[] {
  if (details === undefined) return DETAIL_HEADINGS.map(() => "-");

  const { kv, stamp } = details;
  return [sizeText(kv.value.length), ttlText(details), `${kv.modRevision}`, ...output.cellsOf(stamp)];
}

function ttlText({ kv, ttlSeconds }: Details): string {
  if (kv.lease === 0n) return "-";
  return ttlSeconds === null ? "unknown" : `${ttlSeconds}s`;
}
