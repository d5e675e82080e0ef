/**
 * Feature flags that operators change at run time. Each program keeps an in-memory replica, so reads never block and
 * never go back in time.
 *
 * A flag is the key `NAME/FLAG`. Its value is JSON: either the flag's value, or a percentage rollout:
 *
 *     flags/dark-mode    true
 *     flags/checkout     {"value":"new","percent":25}
 *
 * People may also type `off` or a bare string (feature-flags-format.ts). An invalid value leaves the last valid one in
 * force. A process that has not seen that one reads it from the key's history, so that all processes agree. If the
 * history is compacted, it refuses to give the flag a value: the default may be what an operator has switched off.
 */

import { nullOnError } from "@quorate/platform";
import { type Abortable, listen, stopListening } from "../cluster/abortable-wait.ts";
import { ClosedError, CodecError, CompactedError, TimeoutError } from "../errors.ts";
import { bytes, type Codec, json } from "../keys/codec.ts";
import { checkInvalidValueHandler, type Entry, type InvalidValueHandler, reportInvalid } from "../keys/entry.ts";
import { CALL_OPTIONS, type CallOptions, upToDate } from "../keys/options.ts";
import { checkOptions, type OptionNames } from "../keys/unknown-options.ts";
import { warn } from "../machine/warnings.ts";
import type { Replica } from "../replica/replica.ts";
import type { Store } from "../store.ts";
import { showGetters } from "../visible-fields.ts";
import { Reader, type WatchEvent } from "../watch/watch.ts";
import { type FlagValue, type Rollout, type Setting, settingCodec } from "./feature-flags-format.ts";
import { lifetimeOf, pause, SIGNAL_OPTIONS, withinTimeout } from "./timeouts-and-retries.ts";

/** The options of `featureFlags`. */
export interface FlagsOptions {
  /** Stops the updates. */
  readonly signal?: AbortSignal | undefined;
  /** Receives each stored value that is not valid for its flag. Default: emits a QuorateWarning. */
  readonly onInvalid?: InvalidValueHandler | undefined;
}

/** What a process knows of a flag. */
type Knowledge =
  /** The last valid value that it has found. */
  | { readonly kind: "valid"; readonly setting: Setting }
  /** The default applies: the key is absent, or all its `version` versions are invalid. */
  | { readonly kind: "unset"; readonly version: number }
  /** The stored value is invalid, and an earlier one that may be valid cannot be read. */
  | { readonly kind: "unknown" };

const ABSENT: Knowledge = { kind: "unset", version: 0 };
const UNKNOWN: Knowledge = { kind: "unknown" };

const FLAGS_OPTIONS: OptionNames<FlagsOptions> = { ...SIGNAL_OPTIONS, onInvalid: true };

/**
 * Returns typed feature flags under the prefix `name`. They have their `defaults` until the stored values are loaded,
 * and keep their last values while the store is unavailable.
 *
 * @example
 * ```ts
 * await using flags = featureFlags(store, "flags", { darkMode: false, checkout: "old" });
 * await flags.set("checkout", { value: "new", percent: 25 });
 * await flags.reach(); // waits until this process has the change
 * console.log(flags.get("checkout", "user-17"));
 * ```
 */
export function featureFlags<Defaults extends Readonly<Record<string, FlagValue>>>(
  store: Store,
  name: string,
  defaults: Defaults,
  options: FlagsOptions = {},
): FeatureFlags<Defaults> {
  checkOptions("featureFlags()", options, FLAGS_OPTIONS);
  checkInvalidValueHandler(options.onInvalid);
  return new FeatureFlags(store, name, defaults, options);
}

/**
 * A set of feature flags, cached in this process and kept up to date. Created by `featureFlags`. A copy, as from
 * structuredClone, has the `values` at that moment.
 */
export class FeatureFlags<Defaults extends Readonly<Record<string, FlagValue>>> {
  readonly #store: Store;
  readonly #flags: Store;
  readonly #defaults: Defaults;
  readonly #closing: AbortController;
  readonly #signal: AbortSignal | undefined;
  readonly #waiting: Abortable = { aborted: () => this.close() };
  readonly #onInvalid: InvalidValueHandler;
  /** The known state of each flag, as of the revision of `#replica`. */
  #settings: ReadonlyMap<string, Knowledge> = new Map();
  #replica: Replica<unknown> | null = null;
  /** The error of the last attempt to open a replica, if it failed. */
  #problem: unknown = null;
  /** For each `changes()` iterator, the flag names that it has not yielded yet. */
  readonly #readers: Map<Reader<readonly string[]>, Set<string>> = new Map();
  /** The current replica, or the one that is being opened. */
  #opening: Promise<Replica<unknown>>;

  /** @internal */
  constructor(store: Store, name: string, defaults: Defaults, { signal, onInvalid }: FlagsOptions) {
    const prefix = JSON.stringify(`${name}/`);
    this.#onInvalid =
      onInvalid ?? ((error) => warn(`the feature flags under ${prefix} have an invalid value: ${error.message}`));
    this.#store = store;
    this.#closing = lifetimeOf(store);
    this.#flags = store.namespace(`${name}/`);
    this.#defaults = { ...defaults };
    this.#opening = this.#open();
    this.#opening.catch(() => {});
    this.#signal = signal;
    showGetters<FeatureFlags<Defaults>>(this, "values", "revision", "revisions");
    if (signal?.aborted) this.close();
    else if (signal !== undefined) listen(signal, this.#waiting);
  }

  /**
   * Returns the last valid stored value, or the default if there is none. A percentage rollout applies by
   * `user`, a stable ID; without `user`, it applies only at 100 %. The assignment depends only on the flag's name and
   * `user`, so all processes agree, and each flag reaches different users first.
   *
   * Throws CodecError if the stored value is invalid, and this process cannot find the last valid one.
   */
  get<Flag extends keyof Defaults & string>(flag: Flag, user?: string): FlagType<Defaults[Flag]> {
    return valueFor(this.#defaults, flag, this.#settings.get(flag), user);
  }

  /** What {@link get} returns for each flag without a user. One for which it throws is not enumerable, and throws. */
  get values(): FlagValues<Defaults> {
    return valuesOf(this.#defaults, this.#settings);
  }

  /** The store revision of the flags; 0 until they are loaded. */
  get revision(): number {
    return this.#replica?.revision ?? 0;
  }

  /**
   * The range of store revisions during which the flags had their current values, such as `7-52`. It is `0-0` until the
   * flags are loaded. Send this string to another process, which can pass it to {@link at} to read the same flag
   * values.
   */
  get revisions(): string {
    return `${this.#unchangedSince}-${this.revision}`;
  }

  /**
   * The revision since which the flags are known to be unchanged. It is the later of two revisions: that of the last
   * flag change, and that of the last full read of the flags. The full read counts because a flag may have been deleted
   * unnoticed before it.
   */
  get #unchangedSince(): number {
    return this.#replica === null ? 0 : Math.max(this.#replica.changedRevision, this.#replica.listedRevision);
  }

  /** An upper bound on the flags' staleness, in milliseconds. It grows while the store is unreachable. */
  get staleness(): number {
    return this.#replica?.staleness ?? Number.POSITIVE_INFINITY;
  }

  /**
   * Returns the flag values that another process saw. `revisions` is the string from that process's `flags.revisions`.
   * If the flags have changed since, or this process started later, the old values are read from the store. If this
   * process lags, the call waits. Otherwise no request is needed. If the revisions were compacted, or replaced by a
   * restore, returns the current flags. Rejects like {@link reach}, and with RangeError for an invalid string.
   *
   * @example
   * ```ts
   * await using flags = featureFlags(store, "flags", { checkout: "old" });
   * await flags.reach();
   * const { revisions } = flags; // in one process, at the time of flags.get(…)
   * const shown = await flags.at(revisions); // in the other
   * console.log(shown.get("checkout", "user-17"));
   * ```
   */
  async at(revisions: string, options: CallOptions = {}): Promise<FlagsAtRevision<Defaults>> {
    checkOptions("at()", options, CALL_OPTIONS);
    const [first, last] = readRevisions(revisions);
    if (last === 0) return new FlagsAtRevision(this.#defaults, []);
    await this.reach(first, options);
    // The requested flags did not change from revision `first` to `last`, and the current flags have not changed since
    // #unchangedSince. If the two intervals overlap, the current flags are the requested ones.
    if (last < this.#unchangedSince) {
      try {
        // Read at the last revision of the requested range, since the first revision may have been compacted long ago.
        const entries = await this.#flags.getAll("", { ...upToDate(options), revision: last, codec: bytes });
        const settings = new Map<string, Knowledge>();
        for (const entry of entries) {
          // What this process knows may be newer, unless the key is unchanged.
          const isCurrent = this.#replica?.entry(entry.key)?.revision === entry.revision;
          const known = isCurrent ? this.#settings.get(entry.key) : undefined;
          settings.set(entry.key, known ?? (await this.#lastValid(entry, options)));
        }
        return new FlagsAtRevision(this.#defaults, settings);
      } catch (error) {
        // After a compaction the old values are lost, so fall back to the current ones.
        if (!(error instanceof CompactedError)) throw error;
      }
    }
    return new FlagsAtRevision(this.#defaults, this.#settings);
  }

  /**
   * Resolves when this process's copy of the flags has caught up with the store revision `revision`. If `revision` is
   * omitted, resolves when the flags are loaded and up to date.
   */
  async reach(revision?: number, options: CallOptions = {}): Promise<void> {
    checkOptions("reach()", options, CALL_OPTIONS);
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

  /** Yields the names of changed flags, starting with all stored flags. Changes are coalesced for a slow consumer. */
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

  /** Sets a flag for all programs, either to a value or to a percentage rollout. */
  async set<Flag extends keyof Defaults & string>(
    flag: Flag,
    value: FlagType<Defaults[Flag]> | Rollout<FlagType<Defaults[Flag]>>,
    options: CallOptions = {},
  ): Promise<void> {
    checkOptions("set()", options, CALL_OPTIONS);
    const { value: given, percent } = typeof value === "object" ? value : { value, percent: 100 };
    if (typeof given !== typeof this.#defaults[flag]) {
      throw new TypeError(
        `the flag ${JSON.stringify(flag)} is a ${typeof this.#defaults[flag]}, not a ${typeof given}`,
      );
    }
    if (typeof given === "number" && !Number.isFinite(given)) throw new RangeError(`a flag cannot be ${given}`);
    if (!(typeof percent === "number" && percent >= 0 && percent <= 100))
      throw new RangeError(`percent is ${percent}: it goes from 0 to 100`);
    await this.#flags.key(flag, JSON_VALUE).put(value, options);
  }

  /** Deletes a flag, so that all programs use their defaults. */
  async reset(flag: keyof Defaults & string, options: CallOptions = {}): Promise<void> {
    checkOptions("reset()", options, CALL_OPTIONS);
    await this.#flags.delete(flag, options);
  }

  /** Stops the updates and finishes `changes()` iterators. The flags keep their values. */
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

  /**
   * Opens a new in-memory replica of the flag keys, retrying until it succeeds. Meanwhile the previous replica serves
   * reads.
   */
  async #open(): Promise<Replica<unknown>> {
    const { signal } = this.#closing;
    for (;;) {
      try {
        const { replica, settings } = await this.#load(signal);
        this.#problem = null;
        this.#replica = replica;
        this.#settings = settings;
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

  /** Opens a replica, and returns it with the settings that it keeps up to date. */
  async #load(signal: AbortSignal): Promise<{ replica: Replica<unknown>; settings: Map<string, Knowledge> }> {
    const settings = new Map<string, Knowledge>();
    const onApplied = (event: WatchEvent<unknown>): void => this.#apply(event, settings);
    const replica = await this.#flags.replica("", { codec: bytes, signal, onApplied });

    try {
      for (const flag of Object.keys(this.#defaults)) {
        const entry = replica.entry(flag);
        if (settings.has(flag)) continue;

        const found = entry === undefined ? ABSENT : await this.#lastValid(entry, { signal });
        const before = this.#settings.get(flag);
        const known = found === UNKNOWN && before !== undefined ? afterInvalid(before, entry!) : found;
        // The flag may have been corrected or deleted meanwhile.
        if (!settings.has(flag)) settings.set(flag, known);
      }
    } catch (error) {
      replica.close();
      throw error;
    }
    return { replica, settings };
  }

  #apply(event: WatchEvent<unknown>, settings: Map<string, Knowledge>): void {
    const codec = this.#codecOf(event.key);
    if (codec === null) return;

    if (event.type === "delete") {
      settings.set(event.key, ABSENT);
      return;
    }

    const setting = nullOnError(() => codec.decode(event.bytes));
    if (setting !== null) {
      settings.set(event.key, { kind: "valid", setting });
      return;
    }

    // A flag that is still being loaded gets its setting from the history.
    const known = settings.get(event.key);
    if (known !== undefined) settings.set(event.key, afterInvalid(known, event));
    reportInvalid(event, codec, this.#onInvalid);
  }

  /** Finds the setting of `newest`, or of the last valid version before it. */
  async #lastValid(newest: Entry<unknown>, options: CallOptions): Promise<Knowledge> {
    const codec = this.#codecOf(newest.key);
    if (codec === null) return ABSENT;

    let entry = newest;
    try {
      for (let count = 0; count < VERSIONS_MAX; count++) {
        const setting = nullOnError(() => codec.decode(entry.bytes));
        if (setting !== null) return { kind: "valid", setting };
        if (entry.version <= 1) return { kind: "unset", version: newest.version };

        entry = await this.#flags.get(entry.key, { ...upToDate(options), revision: entry.revision - 1, codec: bytes });
      }
    } catch (error) {
      if (!(error instanceof CompactedError)) throw error;
    }
    return UNKNOWN;
  }

  /** Returns null for a flag that this program does not have. */
  #codecOf(flag: string): Codec<Setting> | null {
    return Object.hasOwn(this.#defaults, flag) ? settingCodec(this.#defaults[flag]!) : null;
  }

  async #follow(replica: Replica<unknown>): Promise<void> {
    try {
      for await (const changes of replica.changes()) {
        const changed = changes.map(({ key }) => key);
        for (const [reader, names] of this.#readers) this.#notify(reader, names, changed);
      }
    } catch {
      // The replica's watch failed. A new replica reports what has changed in the meantime.
      this.#opening = this.#open();
      this.#opening.catch(() => {});
    }
  }

  #notify(reader: Reader<readonly string[]>, names: Set<string>, changed: Iterable<string>): void {
    for (const name of changed) if (Object.hasOwn(this.#defaults, name)) names.add(name);
    reader.wake();
  }
}

/** Returns what is known of a flag after an invalid value. Versions may have been missed, if they were compacted. */
function afterInvalid(known: Knowledge, { version }: Pick<Entry<unknown>, "version">): Knowledge {
  const isNeverValid = version === 1 || (known.kind === "unset" && version <= known.version + 1);
  if (isNeverValid) return { kind: "unset", version };
  return known.kind === "valid" ? known : UNKNOWN;
}

function readRevisions(revisions: string): readonly [first: number, last: number] {
  const [, from, to] = /^(\d+)-(\d+)$/.exec(revisions) ?? [];
  const [first, last] = [Number(from), Number(to)];
  if (first <= last && last <= Number.MAX_SAFE_INTEGER) return [first, last];
  throw new RangeError(`${JSON.stringify(revisions)} is not what flags.revisions gives, such as "7-52"`);
}

const JSON_VALUE: Codec<unknown> = json();
const REOPEN_MS = 1000;
/** The search for the last valid value costs a request for each version of the key. */
const VERSIONS_MAX = 20;

/** The type of a flag: its default's literal type, widened to boolean, number or string. */
export type FlagType<Value> = Value extends boolean ? boolean : Value extends number ? number : string;

/** The value of each flag, by name. */
export type FlagValues<Defaults extends Readonly<Record<string, FlagValue>>> = {
  readonly [Flag in keyof Defaults]: FlagType<Defaults[Flag]>;
};

/** An immutable snapshot of the flags at one revision. Created by `flags.at`. */
export class FlagsAtRevision<Defaults extends Readonly<Record<string, FlagValue>>> {
  /** What {@link get} returns for each flag without a user. One for which it throws is not enumerable, and throws. */
  readonly values: FlagValues<Defaults>;
  readonly #defaults: Defaults;
  readonly #settings: ReadonlyMap<string, Knowledge>;

  /** @internal */
  constructor(defaults: Defaults, settings: Iterable<readonly [string, Knowledge]>) {
    this.#defaults = defaults;
    this.#settings = new Map(settings);
    this.values = valuesOf(defaults, this.#settings);
  }

  /** Returns the value that the flag had for `user` at the revision of this snapshot. */
  get<Flag extends keyof Defaults & string>(flag: Flag, user?: string): FlagType<Defaults[Flag]> {
    return valueFor(this.#defaults, flag, this.#settings.get(flag), user);
  }
}

function valuesOf<Defaults extends Readonly<Record<string, FlagValue>>>(
  defaults: Defaults,
  settings: ReadonlyMap<string, Knowledge>,
): FlagValues<Defaults> {
  const values = {};
  for (const flag of Object.keys(defaults)) {
    const known = settings.get(flag);
    const get = (): FlagValue => valueFor(defaults, flag, known, undefined);
    const property = known === UNKNOWN ? { get } : { value: get(), enumerable: true, writable: true };
    Object.defineProperty(values, flag, { ...property, configurable: true });
  }
  return values as FlagValues<Defaults>;
}

/** Returns the value of a flag for `user`, or the default. `known` is undefined before the first load. Throws CodecError. */
function valueFor<Defaults extends Readonly<Record<string, FlagValue>>, Flag extends keyof Defaults & string>(
  defaults: Defaults,
  flag: Flag,
  known: Knowledge | undefined,
  user: string | undefined,
): FlagType<Defaults[Flag]> {
  if (known?.kind === "unknown") {
    const text = `the flag ${JSON.stringify(flag)} has an invalid value, and its last valid one cannot be read any more: set or delete it`;
    throw new CodecError(text, { code: "FAILED_PRECONDITION" });
  }

  const isMeant = known?.kind === "valid" && isIncluded(known.setting.percent, flag, user);
  return (isMeant ? known.setting.value : defaults[flag]) as FlagType<Defaults[Flag]>;
}

function isIncluded(percent: number, flag: string, user: string | undefined): boolean {
  return percent >= 100 || (user !== undefined && shareOf(`${flag}/${user}`) < percent);
}

/**
 * Returns a user's rollout bucket, from 0 to 100 in steps of 0.01: the 32-bit FNV-1a of the UTF-8 text, with
 * MurmurHash3's finalizer. It must never change, or users would move between buckets.
 */
export function shareOf(text: string): number {
  let hash = 0x811c9dc5;
  for (const byte of Buffer.from(text, "utf8")) hash = Math.imul(hash ^ byte, 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (((hash ^ (hash >>> 16)) >>> 0) % 10_000) / 100;
}
