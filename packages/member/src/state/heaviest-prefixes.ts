/**
 * Knows which prefix fills a database that is nearly full, so that the member's report can name it without a walk over all keys. A
 * database with room costs nothing here. One that is nearly full is weighed again whenever it has changed by a twentieth of a limit.
 */
import { type Fullness, fullnessOf, NEARLY_FULL } from "@quorate/health";
import { PrefixSurvey, type PrefixWeight } from "@quorate/mvcc";
import { NO_BYTES } from "@quorate/world";
import { runWalk, type WalkParts } from "../answers/space-walks.ts";
import type { Space } from "../proposals/space.ts";

export interface HeaviestParts extends WalkParts {
  readonly space: Pick<Space, "usage">;
}

const CHANGED_SHARE = 0.05;

export class HeaviestPrefixes {
  /** Null while there is room, and if the weight lies under no prefix in particular. */
  live: PrefixWeight | null = null;
  history: PrefixWeight | null = null;
  readonly #parts: HeaviestParts;
  /** How full the database was when the last walk began. */
  #weighed: Fullness | null = null;
  #isWeighing = false;

  constructor(parts: HeaviestParts) {
    this.#parts = parts;
  }

  /** Call about twice a second. */
  check(): void {
    if (this.#isWeighing) return;
    const { space, state } = this.#parts;
    const now = fullnessOf(space.usage);
    const before = this.#weighed;
    if (Math.max(now.live, now.history) < NEARLY_FULL) {
      this.#weighed = this.live = this.history = null;
      return;
    }
    if (before !== null && Math.abs(now.live - before.live) + Math.abs(now.history - before.history) < CHANGED_SHARE)
      return;
    const walk = new PrefixSurvey(state.store, NO_BYTES, state.store.revision);
    this.#isWeighing = true;
    runWalk(this.#parts, walk, null, (obstacle) => {
      this.#isWeighing = false;
      if (obstacle !== null) return;
      const { total, parts } = walk.finish();
      this.#weighed = now;
      this.live = heaviestOf(parts, "liveBytes", total.liveBytes);
      this.history = heaviestOf(parts, "historyBytes", total.historyBytes);
    });
  }
}

/** The longest prefix that has most of the bytes; without one, the heaviest that has a tenth. */
function heaviestOf(
  parts: readonly PrefixWeight[],
  measure: "liveBytes" | "historyBytes",
  totalBytes: number,
): PrefixWeight | null {
  const heavy = parts.filter((each) => each[measure] > totalBytes / 10);
  return (
    heavy.findLast((each) => each[measure] > totalBytes / 2) ?? heavy.sort((a, b) => b[measure] - a[measure])[0] ?? null
  );
}
