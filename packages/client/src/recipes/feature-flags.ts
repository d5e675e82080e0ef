/**
 * Switches and settings that operators change while programs run. Each program has a copy of all of them in memory, so asking for one
 * never waits, and what it shows only moves forward in the store's history.
 *
 * A flag is the key `NAME/FLAG`. Its value is JSON, either that of the flag, or an object that gives it to a part of the users:
 *
 *     flags/dark-mode    true
 *     flags/checkout     {"value":"new","percent":25}
 */
import { type Abortable, listen, stopListening } from "../cluster/abortable-wait.ts";
import { ClosedError, CompactedError, TimeoutError } from "../errors.ts";
import { type Codec, json } from "../keys/codec.ts";
import type { Entry } from "../keys/entry.ts";
import { type CallOptions, upToDate } from "../keys/options.ts";
import type { Replica } from "../replica/replica.ts";
import type { Store } from "../store.ts";
import { Reader } from "../watch/watch.ts";
import { lifetimeOf, pause, withinTimeout } from "./timeouts-and-retries.ts";

export interface FlagsOptions {
  /** Ends the updates. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * Typed flags under `name`, with their defaults. It gives these at once, and what the store says as soon as that is known. If the
 * store goes away, flags stay as they are.
 *
 * @example
 * const flags = featureFlags(store, "flags", { darkMode: false, checkout: "old" });
 * if (flags.get("checkout", user.id) === "new") { … }
 */
export function featureFlags<Defaults extends Readonly<Record<string, FlagValue>>>(
  store: Store,
  name: string,
  defaults: Defaults,
  options: FlagsOptions = {},
): FeatureFlags<Defaults> {
  return new FeatureFlags(store, name, defaults, options);
}

/** Made by `featureFlags`. */
export class FeatureFlags<Defaults extends Readonly<Record<string, FlagValue>>> {
  readonly #store: Store;
  readonly #flags: Store;
  readonly #defaults: Defaults;
  readonly #closing: AbortController;
  readonly #signal: AbortSignal | undefined;
  readonly #waiting: Abortable = { aborted: () => this.close() };
  #replica: Replica<unknown> | null = null;
  /** Why there is no copy, or no newer one. */
  #problem: unknown = null;
  /** The names that each loop over changes has yet to hear of. */
  readonly #readers: Map<Reader<readonly string[]>, Set<string>> = new Map();
  /** The present copy, or the next one that gets ready. */
  #opening: Promise<Replica<unknown>>;

  /** @internal */
  constructor(store: Store, name: string, defaults: Defaults, { signal }: FlagsOptions) {
    this.#store = store;
    this.#closing = lifetimeOf(store);
    this.#flags = store.namespace(`${name}/`);
    this.#defaults = { ...defaults };
    this.#opening = this.#open();
    this.#opening.catch(() => {});
    this.#signal = signal;
    if (signal?.aborted) this.close();
    else if (signal !== undefined) listen(signal, this.#waiting);
  }

  /**
   * The flag's value: that in the store, or the default if there is none or one of another type. A value for a part of the users is
   * given to those whose `user`, an id that stays, is in that part; without `user`, nobody is unless it is for all.
   */
  get<Flag extends keyof Defaults & string>(flag: Flag, user?: string): FlagType<Defaults[Flag]> {
    return valueFor(this.#defaults, flag, this.#replica?.entry(flag), user);
  }

  /** The store's revision that all flags show; 0 while there are only the defaults. */
  get revision(): number {
    return this.#replica?.revision ?? 0;
  }

  /**
   * The store's revisions at which the flags were certainly as they are now, the first and the last, such as `7-52`; `0-0` while there
   * are only the defaults. Hand this on with a request, and the next process decides alike by {@link at}.
   */
  get revisions(): string {
    return `${this.#unchangedSince}-${this.revision}`;
  }

  /**
   * The revision of the flags' last change, or the one at which this process has listed them, since it does not know what was deleted
   * before.
   */
  get #unchangedSince(): number {
    return this.#replica === null ? 0 : Math.max(this.#replica.changedRevision, this.#replica.listedRevision);
  }

  /** How old the flags are at most, in milliseconds. It grows while the store cannot be asked. */
  get staleness(): number {
    return this.#replica?.staleness ?? Number.POSITIVE_INFINITY;
  }

  /**
   * The flags as another process had them when its `flags.revisions` were these. If they have changed here since, or this process has
   * started since, it reads the old ones from the store; if they have yet to change here, it waits. Otherwise it needs no store. If the
   * history is gone, it gives the present flags. Rejects like {@link reach}, and with RangeError if these are no revisions.
   *
   * @example
   * const { revisions } = flags;                // in one process, at the time of flags.get(…)
   * const shown = await flags.at(revisions);    // in the other
   * if (shown.get("checkout", user.id) === "new") { … }
   */
  async at(revisions: string, options: CallOptions = {}): Promise<FlagsAtRevision<Defaults>> {
    const [first, last] = readRevisions(revisions);
    if (last === 0) return new FlagsAtRevision(this.#defaults, []);
    await this.reach(first, options);
    // Nothing has changed from the first revision to the last, nor since #unchangedSince: if these times touch, the flags are equal.
    if (last < this.#unchangedSince) {
      try {
        // At the last one, since the first may have been compacted long ago.
        const entries = await this.#flags.getAll("", { ...upToDate(options), revision: last, codec: JSON_VALUE });
        return new FlagsAtRevision(this.#defaults, entries);
      } catch (error) {
        // Nobody can tell any more what the flags were then.
        if (!(error instanceof CompactedError)) throw error;
      }
    }
    const replica = this.#replica!;
    return new FlagsAtRevision(
      this.#defaults,
      [...replica.keys()].map((flag) => replica.entry(flag)!),
    );
  }

  /**
   * Resolves when the flags are at `revision` or a later one: what was written then counts. Without a revision it resolves when the
   * flags are there, as they are now.
   */
  async reach(revision?: number, options: CallOptions = {}): Promise<void> {
    if (revision !== undefined && this.revision >= revision) return;
    try {
      await withinTimeout(this.#store, options, async (signal) => {
        const replica = await this.#opening;
        if (revision === undefined || replica.revision < revision) await replica.sync({ ...options, signal });
      });
    } catch (error) {
      throw error instanceof TimeoutError && this.#problem !== null ? this.#problem : error;
    }
  }

  /** The names of flags that have changed in the store, beginning with those that are there. A slow loop gets each name once. */
  changes(): AsyncIterableIterator<readonly (keyof Defaults & string)[]> {
    const names = new Set<string>();
    const reader: Reader<readonly string[]> = new Reader({
      take: () => {
        const taken = [...names];
        names.clear();
        return taken.length === 0 ? undefined : taken;
      },
      close: () => this.#readers.delete(reader),
    });
    if (this.#closing.signal.aborted) reader.end(undefined);
    else this.#readers.set(reader, names);
    if (this.#replica !== null) this.#notify(reader, names, this.#replica.keys());
    return reader;
  }

  /** Changes a flag for all programs: for all users, or for a part of them. */
  async set<Flag extends keyof Defaults & string>(
    flag: Flag,
    value: FlagType<Defaults[Flag]> | Rollout<FlagType<Defaults[Flag]>>,
    options: CallOptions = {},
  ): Promise<void> {
    const { value: given, percent } = typeof value === "object" ? value : { value, percent: 100 };
    if (typeof given !== typeof this.#defaults[flag]) {
      throw new TypeError(
        `the flag ${JSON.stringify(flag)} is a ${typeof this.#defaults[flag]}, not a ${typeof given}`,
      );
    }
    if (!(percent >= 0 && percent <= 100)) throw new RangeError(`percent is ${percent}: it goes from 0 to 100`);
    await this.#flags.key(flag, JSON_VALUE).put(value, options);
  }

  /** Lets all programs go back to their defaults. */
  async reset(flag: keyof Defaults & string, options: CallOptions = {}): Promise<void> {
    await this.#flags.delete(flag, options);
  }

  /** Flags stay as they are. Loops over `changes()` end. */
  close(): void {
    stopListening(this.#signal, this.#waiting);
    this.#closing.abort(new ClosedError("the flags were closed"));
    this.#replica?.close();
    for (const reader of this.#readers.keys()) reader.end(undefined);
    this.#readers.clear();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.close();
  }

  /** Gets a copy of the flags, and another one if that ends. Until then the last one is shown. */
  async #open(): Promise<Replica<unknown>> {
    const { signal } = this.#closing;
    for (;;) {
      try {
        const replica = await this.#flags.replica("", { codec: JSON_VALUE, signal });
        this.#problem = null;
        this.#replica = replica;
        for (const [reader, names] of this.#readers) this.#notify(reader, names, replica.keys());
        void this.#follow(replica);
        return replica;
      } catch (error) {
        if (signal.aborted || error instanceof ClosedError) {
          this.close();
          throw error;
        }
        this.#problem = error;
        await pause(this.#store, REOPEN_MS, signal);
      }
    }
  }

  async #follow(replica: Replica<unknown>): Promise<void> {
    try {
      for await (const changes of replica.changes()) {
        const changed = changes.map(({ key }) => key);
        for (const [reader, names] of this.#readers) this.#notify(reader, names, changed);
      }
    } catch {
      // The store has refused to go on. The next copy says what has changed meanwhile.
      this.#opening = this.#open();
      this.#opening.catch(() => {});
    }
  }

  #notify(reader: Reader<readonly string[]>, names: Set<string>, changed: Iterable<string>): void {
    for (const name of changed) if (Object.hasOwn(this.#defaults, name)) names.add(name);
    reader.wake();
  }
}

function readRevisions(revisions: string): readonly [first: number, last: number] {
  const [, from, to] = /^(\d+)-(\d+)$/.exec(revisions) ?? [];
  const [first, last] = [Number(from), Number(to)];
  if (first <= last && last <= Number.MAX_SAFE_INTEGER) return [first, last];
  throw new RangeError(`${JSON.stringify(revisions)} is not what flags.revisions gives, such as "7-52"`);
}

const JSON_VALUE: Codec<unknown> = json();
const REOPEN_MS = 1000;

export type FlagValue = boolean | number | string;

/** A value for a part of the users. The others get the default. */
export interface Rollout<Value> {
  readonly value: Value;
  /** From 0 to 100. Who has the value keeps it while this grows. */
  readonly percent: number;
}

/** The type of a flag whose default is of type `Value`: any text, not only that one. */
export type FlagType<Value> = Value extends boolean ? boolean : Value extends number ? number : string;

/** The flags as they were at one revision, whatever changes meanwhile. Made by `flags.at`. */
export class FlagsAtRevision<Defaults extends Readonly<Record<string, FlagValue>>> {
  readonly #defaults: Defaults;
  readonly #entries: ReadonlyMap<string, Entry<unknown>>;

  /** @internal */
  constructor(defaults: Defaults, entries: Iterable<Entry<unknown>>) {
    this.#defaults = defaults;
    this.#entries = new Map([...entries].map((entry) => [entry.key, entry]));
  }

  /** The flag's value for this user, as `get` of the flags gave it at that revision. */
  get<Flag extends keyof Defaults & string>(flag: Flag, user?: string): FlagType<Defaults[Flag]> {
    return valueFor(this.#defaults, flag, this.#entries.get(flag), user);
  }
}

/** The value that `entry` gives to `user`, or the default. */
function valueFor<Defaults extends Readonly<Record<string, FlagValue>>, Flag extends keyof Defaults & string>(
  defaults: Defaults,
  flag: Flag,
  entry: Entry<unknown> | undefined,
  user: string | undefined,
): FlagType<Defaults[Flag]> {
  const initial = defaults[flag] as FlagValue;
  const stored = readStored(entry);
  const isRollout = typeof stored === "object" && stored !== null && "value" in stored;
  const value = isRollout ? stored.value : stored;
  const isMeant = !isRollout || isIncluded((stored as Partial<Rollout<unknown>>).percent ?? 100, flag, user);
  return (isMeant && typeof value === typeof initial ? value : initial) as FlagType<Defaults[Flag]>;
}

function readStored(entry: Entry<unknown> | undefined): unknown {
  try {
    return entry?.value;
  } catch {
    // No JSON: somebody has mistyped it.
    return undefined;
  }
}

function isIncluded(percent: unknown, flag: string, user: string | undefined): boolean {
  if (typeof percent !== "number") return false;
  return percent >= 100 || (user !== undefined && shareOf(`${flag}/${user}`) < percent);
}

/**
 * Where a user stands between 0 and 100, in steps of a hundredth: FNV-1a of the text's UTF-8 in 32 bits, mixed as MurmurHash3 does at
 * its end. It must never change, since users would lose what they have.
 */
export function shareOf(text: string): number {
  let hash = 0x811c9dc5;
  for (const byte of Buffer.from(text, "utf8")) hash = Math.imul(hash ^ byte, 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (((hash ^ (hash >>> 16)) >>> 0) % 10_000) / 100;
}
