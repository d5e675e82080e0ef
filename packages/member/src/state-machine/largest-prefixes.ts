/**
 * Tracks which key prefix takes up most of a nearly full database, so that the member's health report can name it
 * without scanning all keys. It costs nothing until the database is nearly full, and then rescans whenever usage has
 * changed by 5 % of a limit.
 */
import { type Fullness, fullnessOf, type HeavyPrefix, NEARLY_FULL, type SpaceReport } from "@quorate/health";
import { type PrefixUsage, PrefixUsageScan } from "@quorate/mvcc";
import { NO_BYTES } from "@quorate/platform";
import type { SpaceQuota } from "../proposals/space-quota.ts";
import { runSpaceScan, type SpaceScanDeps } from "../responses/space-usage-scan.ts";

export interface LargestPrefixesDeps extends SpaceScanDeps {
  readonly space: Pick<SpaceQuota, "usage">;
}

const CHANGED_SHARE = 0.05;
/** Longer prefixes are truncated, so that they fit into a message. */
const TEXT_BYTES_MAX = 120;

export class LargestPrefixes {
  /**
   * The key prefixes that take up the most space. Empty unless the database is nearly full and some prefix stands out.
   */
  found: NonNullable<SpaceReport["forRoot"]> = {};
  readonly #deps: LargestPrefixesDeps;
  /** How full the database was at the start of the last scan. */
  #scannedAt: Fullness | null = null;
  #isScanning = false;

  constructor(parts: LargestPrefixesDeps) {
    this.#deps = parts;
  }

  /** Call about twice a second. */
  check(): void {
    if (this.#isScanning) return;
    const { space, state } = this.#deps;
    const now = fullnessOf(space.usage);
    const before = this.#scannedAt;
    if (Math.max(now.live, now.history) < NEARLY_FULL) {
      if (before !== null) this.found = {};
      this.#scannedAt = null;
      return;
    }
    if (before !== null && Math.abs(now.live - before.live) + Math.abs(now.history - before.history) < CHANGED_SHARE)
      return;
    const walk = new PrefixUsageScan(state.store, NO_BYTES, state.store.revision);
    this.#isScanning = true;
    runSpaceScan(this.#deps, walk, null, (error) => {
      this.#isScanning = false;
      if (error !== null) return;
      const { total, parts } = walk.finish();
      this.#scannedAt = now;
      // Leases and users count too, so that no key is blamed for what they take.
      const live = heaviestOf(parts, "liveBytes", Math.max(total.liveBytes, space.usage.liveBytes));
      const history = heaviestOf(parts, "historyBytes", total.historyBytes);
      this.found = { ...(live && { live }), ...(history && { history }) };
    });
  }
}

/**
 * Returns the longest key prefix that holds more than half of `totalBytes`. If there is none, returns the prefix that
 * holds the most bytes, provided that it holds more than a tenth. Otherwise returns undefined.
 */
function heaviestOf(
  parts: readonly PrefixUsage[],
  measure: "liveBytes" | "historyBytes",
  totalBytes: number,
): HeavyPrefix | undefined {
  const heavy = parts.filter((each) => each[measure] > totalBytes / 10);
  const part =
    heavy.findLast((each) => each[measure] > totalBytes / 2) ?? heavy.sort((a, b) => b[measure] - a[measure])[0];
  if (part === undefined) return undefined;
  const text = Buffer.from(part.prefix.subarray(0, TEXT_BYTES_MAX)).toString();
  return { prefix: part.prefix.length > TEXT_BYTES_MAX ? `${text}…` : text, isKey: part.isKey, bytes: part[measure] };
}
