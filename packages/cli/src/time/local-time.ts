/**
 * Converts between Unix time and local wall-clock time. A "reading" is a local time, encoded as a millisecond timestamp
 * whose UTC fields equal what the local clock shows. When daylight saving time begins, some readings never occur; when
 * it ends, some occur twice.
 *
 * `Date` supplies the offsets. Temporal takes a TZ in POSIX's form, such as `JST-9`, for UTC without an error.
 */
const DAY_MS = 86_400_000;

/**
 * Returns the local wall-clock time at a Unix time (ms), as a timestamp whose UTC fields equal what the local clock
 * shows.
 */
export function readingAt(timeMs: number): number {
  return timeMs - new Date(timeMs).getTimezoneOffset() * 60_000;
}

/**
 * Returns the Unix times (ms) at which the local clock shows `reading`, in ascending order. Because of daylight saving
 * time, there may be zero, one or two.
 */
export function occurrencesOf(reading: number): number[] {
  const candidates = [reading - DAY_MS, reading + DAY_MS].map((near) => reading - (readingAt(near) - near));
  return [...new Set(candidates)].filter((timeMs) => readingAt(timeMs) === reading);
}

/**
 * Returns the Unix time (ms) at which the local clock first shows `reading`. If the clock skips `reading`, as when
 * daylight saving time begins, returns the time at which the clock jumps.
 */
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
