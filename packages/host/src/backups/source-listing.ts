/** Lists a destination for the catalog. One that cannot be listed gives a problem, and never an empty list. */
import type { Source } from "@quorate/backups/catalog/archive";
import { INCREMENT_PREFIX } from "@quorate/backups/format/increment-names";
import { MARKER_PREFIX } from "@quorate/backups/format/markers";
import { formatDuration, type Timers, throwIfBroken } from "@quorate/platform";
import { kindOf } from "../config/destination-kinds.ts";
import { MachineTimers } from "../system/clock.ts";
import type { ListedFile, WaitOptions } from "./destinations/destination.ts";
import { openForReading } from "./destinations/open-destination.ts";

export interface ListingOptions {
  /**
   * After this time the listing gives a problem, and its requests are aborted. A system call that hangs, as on a dead
   * NFS mount, and a credential provider cannot be aborted. Default: only the limits of the requests apply.
   */
  readonly timeoutMs?: number | undefined;
  /** Called at most once, with a sentence, if the listing is slow. */
  readonly onWait?: ((text: string) => void) | undefined;
  readonly timers?: Timers;
}

/** Markers are written before their backup. Listing them after it ensures that no new backup appears without them. */
const PREFIXES = ["quorate-", MARKER_PREFIX, INCREMENT_PREFIX];
const SILENT_MS_MAX = 2000;

/** Lists the backups, markers and increments at the canonical `place`. Rejects only for a broken invariant. */
export async function listSource(
  place: string,
  environment: NodeJS.ProcessEnv,
  options: ListingOptions = {},
): Promise<Source> {
  const { timeoutMs, timers = new MachineTimers() } = options;
  const finished = new AbortController();
  const { signal } = finished;

  let hasReportedWait = false;
  const onWait = (text: string): void => {
    if (hasReportedWait || signal.aborted) return;
    hasReportedWait = true;
    options.onWait?.(text);
  };
  const notice = timers.after(SILENT_MS_MAX, () => onWait(`Waiting for the list of backups in ${place}.`));

  const outcomes = [listFiles(place, environment, { onWait, signal })];
  if (timeoutMs !== undefined) outcomes.push(failAfter(timeoutMs, timers, signal));

  try {
    return { place, files: await Promise.race(outcomes) };
  } catch (error) {
    throwIfBroken(error);
    return { place, problem: problemOf(error as Error), remedy: kindOf(place).readingRemedy };
  } finally {
    notice.cancel();
    finished.abort();
  }
}

async function listFiles(
  place: string,
  environment: NodeJS.ProcessEnv,
  { onWait, signal }: WaitOptions,
): Promise<ListedFile[]> {
  const destination = await openForReading(place, environment, onWait, signal);

  const groups: ListedFile[][] = [];
  for (const prefix of PREFIXES) groups.push(await destination.files(prefix));
  return groups.flat();
}

function failAfter(timeoutMs: number, timers: Timers, cancellation: AbortSignal): Promise<never> {
  return new Promise((_, reject) => {
    const fail = (): void => reject(new Error(`it was not listed within ${formatDuration(timeoutMs)}`));
    const timer = timers.after(timeoutMs, fail);
    cancellation.addEventListener("abort", () => timer.cancel());
  });
}

function problemOf({ code, syscall, message }: NodeJS.ErrnoException): string {
  const isMissingDirectory = code === "ENOENT" && syscall === "scandir";
  return isMissingDirectory ? "there is no such directory on this machine" : message;
}
