/** Finds the setting that an unknown variable or key was probably meant to be. */

/** Returns the meaning of the spelling that is most similar to `name`, or null if none is within `typosMax` typos. */
export function likelyMeaning(
  name: string,
  spellings: Iterable<readonly [spelling: string, meaning: string]>,
  typosMax = 2,
): string | null {
  const given = normalizedKey(name);
  let best: string | null = null;
  // Allow fewer typos in a short name.
  let least = Math.min(typosMax, Math.floor(given.length / 4)) + 1;
  for (const [spelling, meaning] of spellings) {
    const distance = editDistance(given, normalizedKey(spelling), least);
    if (distance >= least) continue;
    least = distance;
    best = meaning;
  }
  return best;
}

/** Normalizes a key for comparison: `ETCD_DATA_DIR`, `dataDir` and `experimental-data-dir` all become `datadir`. */
function normalizedKey(path: string): string {
  return path
    .toLowerCase()
    .replace(/^(?:etcd_|experimental-)/, "")
    .replace(/[^a-z0-9.]/g, "");
}

/**
 * Returns the edit distance (insertions, deletions, substitutions and adjacent swaps) between two strings, capped at
 * `enough`.
 */
function editDistance(a: string, b: string, enough: number): number {
  if (Math.abs(a.length - b.length) >= enough) return enough;
  let beforeLast: number[] = [];
  let last = Array.from({ length: b.length + 1 }, (_, i) => i);
  for (let i = 1; i <= a.length; i++) {
    const row = [i];
    for (let j = 1; j <= b.length; j++) {
      const changed = last[j - 1]! + (a[i - 1] === b[j - 1] ? 0 : 1);
      row[j] = Math.min(changed, last[j]! + 1, row[j - 1]! + 1);
      const isSwap = i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1];
      if (isSwap) row[j] = Math.min(row[j]!, beforeLast[j - 2]! + 1);
    }
    beforeLast = last;
    last = row;
  }
  return Math.min(last[b.length]!, enough);
}
