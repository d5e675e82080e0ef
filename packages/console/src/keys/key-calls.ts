/** API calls of the "Keys" page: listing and reading keys, and compare-and-swap writes. */

import { decimalOfId, hexOfId } from "../leases/lease-calls.ts";
import type { Member } from "../member/api-client.ts";
import {
  base64Of,
  bytesOfBase64,
  compareBytes,
  jsonRangeOf,
  type KeyRange,
  keyAfter,
  keyOfPath,
  pathOfKey,
  prefixEnd,
  textOfKey,
} from "../member/bytes.ts";
import type { HistoryCalls } from "./point-in-time.ts";

export interface KeyRecord {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly createRevision: number;
  /** The revision at which the key was last modified. */
  readonly modRevision: number;
  /** How many times the key was written since it was created. */
  readonly version: number;
  /** The lease ID; null if the key has no lease. */
  readonly lease: string | null;
}

/**
 * One entry of a key listing: a single key, or a group (like a directory) of all keys with a common prefix. For a
 * group, `name` is that prefix and ends in the separator.
 */
export interface ListEntry {
  readonly name: Uint8Array;
  /** The key or prefix as display text, formatted by `textOfKey`. */
  readonly text: string;
  /** The revision of the key's last change; null if the entry is a group of keys with a common prefix. */
  readonly revision: number | null;
}

export interface ListPage {
  readonly revision: number;
  readonly entries: readonly ListEntry[];
  /** The cursor for the next page, to be passed as `after`; null on the last page. */
  readonly next: Uint8Array | null;
}

export interface ListRequest {
  readonly prefix: Uint8Array;
  /** The separator at which keys are grouped; empty for a flat list. */
  readonly separator: string;
  /**
   * The pagination cursor: the list starts after this key. If the cursor is a prefix that groups keys, the list starts
   * after all keys with that prefix. Null starts at the beginning.
   */
  readonly after: Uint8Array | null;
  readonly limit: number;
  /**
   * List only keys that contain these bytes after the prefix. With this filter, a page may be empty and still have a
   * next page.
   */
  readonly contains?: Uint8Array;
  /** The revision to read at. Default 0: the latest. */
  readonly revision?: number;
}

export interface JsonRecord {
  readonly key?: string;
  readonly value?: string;
  readonly create_revision: string;
  readonly mod_revision: string;
  readonly version: string;
  readonly lease?: string;
}

interface JsonAnswer {
  readonly header: { readonly revision: string };
  readonly kvs?: readonly JsonRecord[];
  readonly count?: string;
  readonly deleted?: string;
  readonly succeeded?: boolean;
}

interface JsonName {
  readonly name: string;
  readonly path?: string;
  readonly revision?: number;
}

export async function listKeys(member: Member, request: ListRequest, signal?: AbortSignal): Promise<ListPage> {
  const { prefix, separator, after, limit, contains, revision = 0 } = request;
  const path = pathOfKey(prefix);
  // Browsers remove "." and ".." from URL paths, so list these two prefixes with the Range API instead.
  if (path === "." || path === "..") return listByRange(member, request, signal);
  const query = [
    "list",
    `limit=${limit}`,
    ...(separator === "" ? [] : [`delimiter=${encodeURIComponent(separator)}`]),
    ...(contains === undefined ? [] : [`contains=${pathOfKey(contains)}`]),
    ...(after === null ? [] : [`after=${pathOfKey(after)}`]),
    ...(revision === 0 ? [] : [`revision=${revision}`]),
  ];
  const answer = await member.readWithFallback(
    (isSerializable, signal) =>
      member.read<{ revision: number; keys: JsonName[]; groups: JsonName[]; next: string | null }>(
        `/kv/${path}?${[...query, ...(isSerializable ? ["serializable"] : [])].join("&")}`,
        signal,
      ),
    signal,
  );
  const entries = [...answer.keys, ...answer.groups].map(({ name, path, revision }) => {
    return entryOf(keyOfPath(path ?? name), revision ?? null);
  });
  entries.sort((a, b) => compareBytes(a.name, b.name));
  const next = /&after=([^&]*)/.exec(answer.next ?? "")?.[1];
  return { revision: answer.revision, entries, next: next === undefined ? null : keyOfPath(next) };
}

async function listByRange(
  member: Member,
  { prefix, after, limit, revision = 0 }: ListRequest,
  signal?: AbortSignal,
): Promise<ListPage> {
  const range = { key: after === null ? prefix : keyAfter(after), end: prefixEnd(prefix) };
  const found = await readRange(member, range, { limit, revision, keys_only: true }, signal);
  const entries = found.records.map(({ key, modRevision }) => entryOf(key, modRevision));
  return { revision: found.revision, entries, next: found.count > entries.length ? entries.at(-1)!.name : null };
}

/** Reads a range. `options` are further fields of the request. `count` ignores their limit. */
export async function readRange(member: Member, range: KeyRange, options: object, signal?: AbortSignal) {
  const request = { ...jsonRangeOf(range), ...options };
  const { header, kvs = [], count = "0" } = await member.call<JsonAnswer>("/v3/kv/range", request, signal);
  return { revision: Number(header.revision), records: kvs.map(recordOf), count: Number(count) };
}

function entryOf(name: Uint8Array, revision: number | null): ListEntry {
  return { name, text: textOfKey(name), revision };
}

/** Reads a key at `revision` (0: the latest). `record` is null if the key does not exist. */
export async function readKey(
  member: Member,
  key: Uint8Array,
  signal?: AbortSignal,
  revision: number = 0,
): Promise<{ readonly record: KeyRecord | null; readonly revision: number }> {
  const found = await member.readWithFallback(
    (serializable, signal) => readRange(member, { key, end: new Uint8Array() }, { revision, serializable }, signal),
    signal,
  );
  return { record: found.records[0] ?? null, revision: found.revision };
}

/** Reads the revision of a key's last write, without its value. Resolves with undefined if the key does not exist. */
export async function readModRevision(
  member: Member,
  key: Uint8Array,
  signal: AbortSignal,
): Promise<number | undefined> {
  const { records } = await member.readWithFallback(
    (serializable, signal) =>
      readRange(member, { key, end: new Uint8Array() }, { keys_only: true, serializable }, signal),
    signal,
  );
  return records[0]?.modRevision;
}

interface JsonMoment {
  readonly header: { readonly revision: string };
  readonly revision_before?: string;
  readonly first_revision_since?: string;
  readonly compact_revision?: string;
}

interface JsonStamps {
  readonly stamps?: readonly { readonly revision: string; readonly time_ms?: string }[];
}

export function historyCalls(member: Member, signal: AbortSignal): HistoryCalls {
  return {
    bounds: (timeMs) =>
      member.readWithFallback(async (isAlone, signal) => {
        if (isAlone) return null;
        const answer = await member.call<JsonMoment>("/v3/quorate/history/moment", { time_ms: `${timeMs}` }, signal);
        return {
          revisionBefore: Number(answer.revision_before ?? 0),
          firstRevisionSince: Number(answer.first_revision_since ?? 0),
          oldest: Number(answer.compact_revision ?? 1),
          newest: Number(answer.header.revision),
        };
      }, signal),
    times: async (revisions) => {
      const request = { revisions: revisions.map(String) };
      const { stamps = [] } = await member.call<JsonStamps>("/v3/quorate/history/stamps", request, signal);
      const timed = stamps.filter(({ time_ms }) => time_ms !== undefined);
      return new Map(timed.map(({ revision, time_ms }) => [Number(revision), Number(time_ms)]));
    },
  };
}

export async function countKeys(member: Member, prefix: Uint8Array, signal?: AbortSignal): Promise<number> {
  return (await readRange(member, rangeBelow(prefix), { count_only: true }, signal)).count;
}

/**
 * Returns the range of all keys with `prefix`. The empty prefix starts at a zero byte, because keys cannot be empty.
 */
export function rangeBelow(prefix: Uint8Array): KeyRange {
  return { key: prefix.length === 0 ? new Uint8Array(1) : prefix, end: prefixEnd(prefix) };
}

/**
 * Writes a value if the key's mod revision is still `modRevision` (0: if the key does not exist). If `lease` is null,
 * the key keeps its current lease. Resolves with the revision of the write, or with null after a conflict.
 */
export function writeKey(
  member: Member,
  key: Uint8Array,
  value: Uint8Array,
  modRevision: number,
  lease: string | null = null,
): Promise<number | null> {
  const put = { key: base64Of(key), value: base64Of(value) };
  const leaseFields = lease !== null ? { lease: decimalOfId(lease) } : modRevision === 0 ? {} : { ignore_lease: true };
  return change(member, key, modRevision, { request_put: { ...put, ...leaseFields } });
}

/** Deletes the key if its mod revision is still `modRevision`. Resolves like {@link writeKey}. */
export function removeKey(member: Member, key: Uint8Array, modRevision: number): Promise<number | null> {
  return change(member, key, modRevision, { request_delete_range: { key: base64Of(key) } });
}

async function change(member: Member, key: Uint8Array, modRevision: number, operation: object): Promise<number | null> {
  const compare = [{ key: base64Of(key), target: "MOD", result: "EQUAL", mod_revision: `${modRevision}` }];
  const { header, succeeded } = await member.write<JsonAnswer>("/v3/kv/txn", { compare, success: [operation] });
  return succeeded === true ? Number(header.revision) : null;
}

/** Deletes a range. Resolves with the number of deleted keys, and the revision of their deletion. */
export async function removeRange(member: Member, range: KeyRange): Promise<{ count: number; revision: number }> {
  const { header, deleted = "0" } = await member.write<JsonAnswer>("/v3/kv/deleterange", jsonRangeOf(range));
  return { count: Number(deleted), revision: Number(header.revision) };
}

export function recordOf({ key, value, create_revision, mod_revision, version, lease = "0" }: JsonRecord): KeyRecord {
  return {
    key: bytesOfBase64(key),
    value: bytesOfBase64(value),
    createRevision: Number(create_revision),
    modRevision: Number(mod_revision),
    version: Number(version),
    lease: lease === "0" ? null : hexOfId(lease),
  };
}
