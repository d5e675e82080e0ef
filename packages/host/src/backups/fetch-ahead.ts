/** Overlaps the round trips for many files, of which a consumer needs one after the other (bench/backup-history.ts). */
import { setMaxListeners } from "node:events";

/** At a round trip of 30 ms this allows 2,000 files a second, which is below S3's limit of 5,500 for a prefix. */
export const AHEAD_COUNT_MAX = 64;
/** The limit on the listed sizes of the files that are not consumed yet. A larger file is fetched alone. */
export const AHEAD_BYTES_MAX: number = 64 * 1024 * 1024;

/**
 * Yields the results of `fetch` in the order of `files`, and throws a failure only when its turn has come. The signal
 * aborts when the iteration ends.
 */
export async function* fetchAhead<File extends { readonly sizeBytes: number }, Result>(
  files: readonly File[],
  fetch: (file: File, signal: AbortSignal) => Promise<Result>,
): AsyncGenerator<Result> {
  const ended = new AbortController();
  setMaxListeners(0, ended.signal);
  const ahead: Promise<Result>[] = [];
  let aheadBytes = 0;
  let nextIndex = 0;

  const hasRoomFor = ({ sizeBytes }: File): boolean => {
    if (ahead.length === 0) return true;
    return ahead.length < AHEAD_COUNT_MAX && aheadBytes + sizeBytes <= AHEAD_BYTES_MAX;
  };

  const start = (file: File): void => {
    const result = fetch(file, ended.signal);
    // A failure is thrown in its turn, and does not matter if the consumer stops earlier.
    result.catch(() => {});
    ahead.push(result);
    aheadBytes += file.sizeBytes;
  };

  try {
    for (const { sizeBytes } of files) {
      while (nextIndex < files.length && hasRoomFor(files[nextIndex]!)) {
        start(files[nextIndex]!);
        nextIndex++;
      }

      yield await ahead.shift()!;
      aheadBytes -= sizeBytes;
    }
  } finally {
    ended.abort();
  }
}
