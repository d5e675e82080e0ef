/** Finds the setting that an unknown variable or key was probably meant to be. */
import { editDistance } from "@quorate/platform";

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
    const known = normalizedKey(spelling);
    const distance = Math.abs(given.length - known.length) < least ? editDistance(given, known) : least;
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
