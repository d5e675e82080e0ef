/**
 * Converts between Unix times and the readings of this process's wall clock. A reading is a number of milliseconds whose UTC fields are
 * what the clock shows. When daylight saving time begins, some readings never occur; when it ends, some occur twice.
 */
const DAY_MS = 86_400_000;

/** What the clock shows at a Unix time (ms). */
export function readingAt(timeMs: number): number {
  return timeMs - new Date(timeMs).getTimezoneOffset() * 60_000;
}

/** The Unix times (ms) at which the clock shows `reading`, ascending: none, one or two. */
export function occurrencesOf(reading: number): number[] {
  const candidates = [reading - DAY_MS, reading + DAY_MS].map((near) => reading - (readingAt(near) - near));
  return [...new Set(candidates)].filter((timeMs) => readingAt(timeMs) === reading);
}

/** The Unix time (ms) at which the clock first shows `reading`, or jumps over it. */
export function firstTimeOf(reading: number): number {
  const [first] = occurrencesOf(reading);
  if (first !== undefined) return first;
  let [before, after] = [reading - DAY_MS, reading + DAY_MS];
  while (after - before > 1) {
    const middle = Math.floor((before + after) / 2);
    if (readingAt(middle) < reading) before = middle;
    else after = middle;
  }
  return after;
}
