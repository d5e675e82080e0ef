/** Many keys, all as they were at one revision: page by page, one by one, or in one array; and how many there are. */
import type { KeyValue } from "@quorate/api/messages";
import { range } from "../cluster/rpc-methods.ts";
import type { ClientCore } from "../core.ts";
import type { Codec } from "../keys/codec.ts";
import { Entry } from "../keys/entry.ts";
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

export interface ListOptions extends ReadOptions {
  /** The most keys of a page, which has fewer if their values are large. Default: 1000. */
  readonly pageSize?: number | undefined;
  /** List the keys as they were at this revision of the store. Default: as they are. */
  readonly revision?: number | undefined;
  /** Leave out the values. */
  readonly keysOnly?: boolean | undefined;
}

/** Entries in the order of their keys. */
export interface Page<Value = string> extends ReadonlyArray<Entry<Value>> {
  /** The store's revision that all pages show. A watch that follows the list goes on from the next one. */
  readonly readRevision: number;
}

const PAGE_SIZE = 1000;
/** A page ends with the entry that makes it so large. */
const PAGE_BYTES = 4 * 1024 * 1024;

/** At least one page, which may be empty. */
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
        page.push(new Entry(space, codec, kv, readRevision));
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

/** Lists entry by entry. */
export async function* listEntries<Value>(
  core: ClientCore,
  space: KeySpace,
  keys: KeySelection,
  codec: Codec<Value>,
  options: ListOptions,
): AsyncGenerator<Entry<Value>, void, undefined> {
  for await (const page of listPages(core, space, keys, codec, options)) yield* page;
}

export interface ReadAllOptions extends ReadOptions, SelectOptions {}

/** Many keys in one array, and their number. */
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
  // One answer with everything would cost the member as much memory again, for every caller.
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

/** Whether the member has to choose or to sort, which it can only do in one answer. */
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
