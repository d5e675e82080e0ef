/** Measures the space used by the keys under a prefix, and finds the sub-prefixes that use the most. */
import { prefixEnd } from "@quorate/api";
import { PrefixUsageAggregator, Usage } from "./prefix-usage.ts";
import { LIVE, RecordSizeScan, type ScannedStore } from "./record-size-scan.ts";

/**
 * Copying and comparing this many key bytes takes as long as visiting one revision. The scan uses this ratio to limit
 * how much work one step does.
 */
const KEY_BYTES_PER_STEP = 16;

export class PrefixUsageScan extends RecordSizeScan {
  readonly #sinceRevision: number;
  readonly #aggregator: PrefixUsageAggregator;
  /** The space used by the key that is being scanned. */
  readonly #usage = new Usage();
  #key = new Uint8Array(256);

  /**
   * The scan measures growth in space usage since `sinceRevision`, which must not be compacted. `prefix` is borrowed
   * until the first call to `step` returns.
   */
  constructor(store: ScannedStore, prefix: Uint8Array, sinceRevision: number) {
    super(store, prefix, prefixEnd(prefix));
    this.#sinceRevision = sinceRevision;
    this.#aggregator = new PrefixUsageAggregator(prefix.length);
  }

  /**
   * Returns the total space usage and the key prefixes that use the most space. Call once, after `step` has returned
   * false.
   */
  finish(): ReturnType<PrefixUsageAggregator["finish"]> {
    return this.#aggregator.finish();
  }

  protected override record(bytes: number, revision: number, untilRevision: number): void {
    const usage = this.#usage;
    if (untilRevision === LIVE) {
      usage.keyCount = 1;
      usage.liveBytes = bytes;
    } else {
      usage.historyBytes += bytes;
    }
    if (revision > this.#sinceRevision) usage.writtenBytes += bytes;
    else if (untilRevision > this.#sinceRevision) usage.earlierLiveBytes = bytes;
  }

  protected override keyEnded(slot: number): void {
    const usage = this.#usage;
    if (usage.liveBytes + usage.historyBytes === 0) return;
    const length = this.index.keyLength(slot);
    if (length > this.#key.length) this.#key = new Uint8Array(2 * length);
    this.index.copyKey(slot, this.#key, 0);
    this.left -= 1 + Math.floor(length / KEY_BYTES_PER_STEP);
    this.#aggregator.add(this.#key, length, usage);
    usage.clear();
  }
}
