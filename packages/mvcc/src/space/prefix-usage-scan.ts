/** Weighs the keys that begin with a prefix, and finds the longer prefixes under which their weight lies. */
import { prefixEnd } from "@quorate/api";
import { PrefixWeights, Weight } from "./prefix-usage.ts";
import { LIVE, RecordWalk, type WalkedStore } from "./record-size-scan.ts";

/** Copying and comparing so many bytes of a key takes as long as looking at one revision. */
const KEY_BYTES_PER_STEP = 16;

export class PrefixSurvey extends RecordWalk {
  readonly #sinceRevision: number;
  readonly #weights: PrefixWeights;
  /** The weight of the key that the walk is at. */
  readonly #weight = new Weight();
  #key = new Uint8Array(256);

  /** Growth is measured from the state at `sinceRevision`, which is not compacted. `prefix` is borrowed until the first step ends. */
  constructor(store: WalkedStore, prefix: Uint8Array, sinceRevision: number) {
    super(store, prefix, prefixEnd(prefix));
    this.#sinceRevision = sinceRevision;
    this.#weights = new PrefixWeights(prefix.length);
  }

  /** Call once, after the last step. */
  finish(): ReturnType<PrefixWeights["finish"]> {
    return this.#weights.finish();
  }

  protected override record(bytes: number, revision: number, untilRevision: number): void {
    const weight = this.#weight;
    if (untilRevision === LIVE) {
      weight.keyCount = 1;
      weight.liveBytes = bytes;
    } else {
      weight.historyBytes += bytes;
    }
    if (revision > this.#sinceRevision) weight.writtenBytes += bytes;
    else if (untilRevision > this.#sinceRevision) weight.earlierLiveBytes = bytes;
  }

  protected override keyEnded(slot: number): void {
    const weight = this.#weight;
    if (weight.liveBytes + weight.historyBytes === 0) return;
    const length = this.index.keyLength(slot);
    if (length > this.#key.length) this.#key = new Uint8Array(2 * length);
    this.index.copyKey(slot, this.#key, 0);
    this.left -= 1 + Math.floor(length / KEY_BYTES_PER_STEP);
    this.#weights.add(this.#key, length, weight);
    weight.clear();
  }
}
