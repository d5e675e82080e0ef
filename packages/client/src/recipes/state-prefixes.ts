/**
 * Where a recipe keeps the keys that are not its items, waiters or value: beside its name, with `__` before the last part.
 *
 *     name        items and waiters    state
 *     jobs        jobs/                __jobs/
 *     pay/jobs    pay/jobs/            pay/__jobs/
 *
 * So a role, an export or a restore of `pay/` covers all of it. The state cannot begin with the name itself, because a
 * consumer of etcd's Go queue takes every key that does.
 *
 * There may be state with the `__` further to the left: release 1.3 puts it before the whole name, and a caller whose
 * namespace does not end in a slash divides the name differently. So each caller also looks there, as far as its role allows.
 */
import { AccessError } from "../errors.ts";
import { KeySpace } from "../keys/key-space.ts";
import { Store } from "../store.ts";

/** Matches what precedes and follows a place within a word. Bytes beyond ASCII count as letters. */
const WITHIN_WORD = /^[a-z\d\x80-\xff]{2}$/i;
const LAST_PART = /[^/]*\/*$/;

/** The prefixes that may hold the state of one recipe, each as the `Place` that the recipe makes of its namespace. */
export class StatePrefixes<Place> {
  /** The recipe's own prefix comes first. */
  readonly all: readonly Place[];
  /** The places for new state, best first. */
  readonly #homes: readonly Place[];
  #home: Place;

  /** `lastResort` takes the new state of a caller whose role allows no state prefix. Default: none. */
  constructor(store: Store, name: string, place: (state: Store) => Place, lastResort?: Place) {
    const full = Buffer.from(store.space.key(`${name}/`)).toString("latin1");
    const placeAt = (at: number): Place => {
      const prefix = Buffer.from(`${full.slice(0, at)}__${full.slice(at)}`, "latin1");
      return place(new Store(store.core, new KeySpace(prefix)));
    };

    const nameAt = full.length - Buffer.byteLength(`${name}/`);
    const lastPartAt = nameAt + full.slice(nameAt).search(LAST_PART);
    // A role may allow only the name and the prefix that release 1.3 requires.
    const homes = [...new Set([lastPartAt, nameAt])].map(placeAt);

    const others: Place[] = [];
    for (let at = 0; at < full.length - 1; at++) {
      const isWithinWord = at > 0 && WITHIN_WORD.test(full.slice(at - 1, at + 1));
      if (at !== lastPartAt && at !== nameAt && !isWithinWord) others.push(placeAt(at));
    }

    this.all = [...homes, ...others];
    this.#homes = lastResort === undefined ? homes : [...homes, lastResort];
    this.#home = homes[0]!;
  }

  /** Where {@link write} tries first: the place at which it was last not denied. */
  get home(): Place {
    return this.#home;
  }

  /** Resolves with what `read` finds at each place that the role allows. Rejects with the first denial if it allows none. */
  async read<Result>(read: (place: Place) => Promise<Result>): Promise<Result[]> {
    const outcomes = await Promise.allSettled(this.all.map(read));
    const errors = outcomes.filter((outcome) => outcome.status === "rejected").map(({ reason }) => reason);
    for (const error of errors) if (!isDenied(error)) throw error;
    if (errors.length === outcomes.length) throw errors[0];

    return outcomes.filter((outcome) => outcome.status === "fulfilled").map(({ value }) => value);
  }

  /** Writes new state at the first place that the role allows. Rejects with the first denial if it allows none. */
  async write<Result>(write: (place: Place) => Promise<Result>): Promise<Result> {
    const denials: unknown[] = [];
    for (const place of new Set([this.#home, ...this.#homes])) {
      const [outcome] = await Promise.allSettled([write(place)]);
      if (outcome.status === "rejected" && isDenied(outcome.reason)) {
        denials.push(outcome.reason);
        continue;
      }

      this.#home = place;
      if (outcome.status === "rejected") throw outcome.reason;
      return outcome.value;
    }
    throw denials[0];
  }
}

export function isDenied(error: unknown): boolean {
  return error instanceof AccessError && error.code === "PERMISSION_DENIED";
}
