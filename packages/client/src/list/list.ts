/** Range reads at one revision: by page, by entry or as one array; and counting keys. */
import type { KeyValue } from "@quorate/api/messages";
import { range } from "../cluster/rpc-methods.ts";
import type { ClientCore } from "../core.ts";
import type { Codec } from "../keys/codec.ts";
import { type Entry, toEntry } from "../keys/entry.ts";
import type { KeySelection, KeySpace } from "../keys/key-space.ts";
import { atCaller, type ReadOptions, readLimitsOf, wholeNumber } from "../keys/options.ts";
import {
  countRequest,
  type GetOptions,
  type Selected,
  type SelectOptions,
  selected,
  selectRequest,
} from "../txn/operation.ts";
import { RangeReader } from "./range-reader.ts";

/** The options of `store.list` and `store.entries`. */
export interface ListOptions extends ReadOptions {
  /** The maximum number of keys per page. Pages with large values have fewer. Default: 1000. */
  readonly pageSize?: number | undefined;
  /** List the keys at this store revision. Default: the current revision. */
  readonly revision?: number | undefined;
  /** Omit the values. */
  readonly keysOnly?: boolean | undefined;
}

/** One page of `store.list`: an array of entries in key order. */
export interface Page<Value = string> extends ReadonlyArray<Entry<Value>> {
  /** The store revision of all pages. To continue with a watch, start at the next revision. */
  readonly readRevision: number;
}

const PAGE_SIZE = 1000;
/** A page is complete once it reaches this size. */
const PAGE_BYTES = 4 * 1024 * 1024;

/** Yields at least one page, which may be empty. */
export async function* listPages<Value>(
  core: ClientCore,
  space: KeySpace,
  keys: KeySelection,
  codec: Codec<Value>,
  options: ListOptions,
): AsyncGenerator<Page<Value>, void, undefined> {
  const { pageSize = PAGE_SIZE, revision = 0, keysOnly = false } = options;
  wholeNumber(pageSize, "pageSize", 1);
  wholeNumber(revision, "revision");
  const reader = new RangeReader(core.cluster, space.range(keys), { ...options, revision, keysOnly }, core.bound);
  let page: Entry<Value>[] = [];
  let pageBytes = 0;
  try {
    do {
      const kvs: readonly KeyValue[] = await reader.next();
      const readRevision = reader.revision;
      for (const kv of kvs) {
        if (page.length >= pageSize || pageBytes >= PAGE_BYTES) {
          yield Object.assign(page, { readRevision });
          page = [];
          pageBytes = 0;
        }
        page.push(toEntry(space, codec, kv, readRevision));
        pageBytes += kv.key.length + kv.value.length;
      }
    } while (!reader.isAtEnd);
    yield Object.assign(page, { readRevision: reader.revision });
  } catch (error) {
    throw atCaller(error, [options.signal]);
  } finally {
    reader.close();
  }
}

/** Yields the entries one by one. */
export async function* listEntries<Value>(
  core: ClientCore,
  space: KeySpace,
  keys: KeySelection,
  codec: Codec<Value>,
  options: ListOptions,
): AsyncGenerator<Entry<Value>, void, undefined> {
  for await (const page of listPages(core, space, keys, codec, options)) yield* page;
}

/** The options of `store.getAll`: filters, order, limit and consistency. */
export interface ReadAllOptions extends ReadOptions, SelectOptions {}

/** Reads the selected keys into one array, with their total count. */
export async function readAll<Value>(
  core: ClientCore,
  space: KeySpace,
  keys: KeySelection,
  codec: Codec<Value>,
  options: ReadAllOptions,
): Promise<Selected<Value>> {
  const { revision = 0, keysOnly = false } = options;
  const request = selectRequest(space, keys, options);
  if (isPart(options)) {
    const limits = readLimitsOf(options, core.bound);
    try {
      const { header, kvs, count } = await core.cluster.call(
        range,
        { ...request, serializable: limits.isSerializable },
        limits,
      );
      return selected(space, codec, kvs, revision || header!.revision, count);
    } catch (error) {
      throw atCaller(error, [options.signal]);
    }
  }
  // Read in chunks: a single response would make the member buffer the whole range for every caller.
  const reader = new RangeReader(core.cluster, space.range(keys), { ...options, revision, keysOnly }, core.bound);
  const kvs: KeyValue[] = [];
  try {
    while (!reader.isAtEnd) for (const kv of await reader.next()) kvs.push(kv);
  } catch (error) {
    throw atCaller(error, [options.signal]);
  } finally {
    reader.close();
  }
  return selected(space, codec, kvs, reader.revision, kvs.length);
}

/**
 * True if the options ask the member to limit, filter or sort the keys, so that the range must be read in a single
 * response.
 */
function isPart({ limit, sortBy = "key", descending, ...filters }: SelectOptions): boolean {
  const { minRevision, maxRevision, minCreateRevision, maxCreateRevision } = filters;
  const isFiltered = minRevision ?? maxRevision ?? minCreateRevision ?? maxCreateRevision;
  return limit !== undefined || sortBy !== "key" || descending === true || isFiltered !== undefined;
}

export async function readCount(
  core: ClientCore,
  space: KeySpace,
  keys: KeySelection,
  options: ReadOptions & GetOptions = {},
): Promise<number> {
  const limits = readLimitsOf(options, core.bound);
  const request = { ...countRequest(space, keys, options.revision), serializable: limits.isSerializable };
  try {
    return (await core.cluster.call(range, request, limits)).count;
  } catch (error) {
    throw atCaller(error, [options.signal]);
  }
}
