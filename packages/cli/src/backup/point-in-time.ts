/** Writes a snapshot of the store at the moment of --to, for `quorate cluster restore` and `quorate backup export`. */
import type { Moment } from "@quorate/backups/catalog/archive";
import type { Catalog } from "@quorate/backups/catalog/catalog";
import { caveatLines, positionText, refusalLines } from "@quorate/backups/catalog/explanations";
import type { Caveat, Refusal } from "@quorate/backups/catalog/outcomes";
import { planRestore, type RestorePlan } from "@quorate/backups/catalog/restore-plan";
import { UnusableFileError } from "@quorate/backups/reading/backup-files";
import { type PastStore, storeAt } from "@quorate/backups/reading/past-store";
import { isSharedByAll } from "@quorate/host/backups";
import { DestinationFiles, type DestinationFilesOptions } from "@quorate/host/backups/destination-files";
import { zonedTimeText } from "@quorate/platform/formats";
import { printable } from "@quorate/platform/terminal-text";
import type { Output } from "../session/output-format.ts";

export interface PointInTimeRequest extends Pick<DestinationFilesOptions, "directory" | "environment" | "identities"> {
  readonly catalog: Catalog;
  readonly moment: Moment;
  /** Any backup of the wanted history, if the user has named one. */
  readonly name: string | undefined;
  /** Shows the progress. */
  readonly output: Output;
}

export type PointInTime =
  | {
      readonly kind: "written";
      /** The snapshot file. */
      readonly path: string;
      readonly revision: number;
      readonly caveats: readonly Caveat[];
      /** The Unix time of its newest change, in ms. */
      readonly timeMs: number;
      /** The full backup that it is based on. */
      readonly backup: PastStore["backup"];
      /** Sentences that say which revision it is, and what it lacks. */
      readonly lines: readonly string[];
    }
  | {
      readonly kind: "failed";
      readonly lines: readonly string[];
      /** True if the lines list histories, of which the user may name one. */
      readonly offersChoice?: boolean;
    };

/** A number is taken for a mistyped Unix time if that is at most this far from now. */
const PLAUSIBLE_AGE_MS = 5 * 365 * 86_400_000;

/** Writes the new file `newPath`, or else an unlinked one that also has the backup's CA. Rejects with file system errors. */
export async function writePointInTime(request: PointInTimeRequest, newPath?: string): Promise<PointInTime> {
  const { catalog, moment, name, output } = request;
  const plan = planRestore(catalog, moment, name);
  if (plan.kind === "refusal") return refused(plan, moment);

  const files = new DestinationFiles({
    ...request,
    keepsAll: true,
    progress: (text) => output.progress(() => text),
    onWait: (text) => output.notice(printable(text)),
  });
  try {
    const store = await storeAt(plan, files);
    if (store.kind === "refusal") return refused(store, moment);

    const path = files.writeSnapshot(store, newPath);
    return {
      kind: "written",
      path,
      revision: store.revision,
      caveats: store.caveats,
      timeMs: store.timeMs,
      backup: store.backup,
      lines: planLines(catalog, plan, store),
    };
  } catch (error) {
    if (!(error instanceof UnusableFileError)) throw error;

    const isUnreadable = error.fault === "unreadable";
    const advice = `The files in ${error.file.place} may well be intact: remove the cause, and run this command again.`;
    return { kind: "failed", lines: isUnreadable ? [error.message, advice] : [error.message] };
  } finally {
    files.close();
    output.endProgress();
  }
}

function planLines({ cluster }: Catalog, { choice, moment, unseen }: RestorePlan, store: PastStore): string[] {
  const lines = [`That is revision ${store.revision}, with the last change at ${exactTimeText(store.timeMs)}.`];

  const { end } = choice.history;
  if (end.revision > store.revision) {
    lines.push(`The backups go on to ${positionText(end)}. Those later writes are left out.`);
  }

  const isAtEnd = moment.revision === undefined && end.revision === store.revision;
  if (isAtEnd && cluster === null && !isSharedByAll(store.backup.place)) {
    lines.push(
      "No member was asked. If this directory is a copy, or each machine has its own, later writes may be elsewhere.",
    );
  }

  const newer = unseen.filter((each) => each.kind === "newer" && !store.caveats.includes(each));
  return [...lines, ...caveatLines([...store.caveats, ...newer])];
}

/** --to takes a whole second for its beginning, so without the milliseconds this time would select an earlier revision. */
function exactTimeText(timeMs: number): string {
  const [date, time, zone] = zonedTimeText(timeMs).split(" ");
  const milliseconds = String(new Date(timeMs).getMilliseconds()).padStart(3, "0");
  return `${date} ${time}.${milliseconds} ${zone}`;
}

function refused(refusal: Refusal, { revision }: Moment): PointInTime {
  const lines = refusalLines(refusal);

  const readings = revision === undefined ? [] : [revision * 1000, revision];
  const timeMs = readings.find((each) => Math.abs(Date.now() - each) < PLAUSIBLE_AGE_MS);
  if (timeMs !== undefined) {
    lines.push(`A number is a revision. For the Unix time of ${zonedTimeText(timeMs)}, write:  --to @${revision}`);
  }

  const offersChoice = refusal.cause.kind === "ambiguous" || refusal.caveats.some(({ kind }) => kind === "others");
  return { kind: "failed", lines, offersChoice };
}
