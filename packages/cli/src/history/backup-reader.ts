/** Reads the backups and increments of a plan (backup-selection.ts), and says in words where they begin and end. */

import { existsSync } from "node:fs";
import { tmpdir } from "node:os";
import type { ReadingPlan } from "@quorate/backups/catalog/reading-plan";
import { type Backup, isEncryptedName } from "@quorate/backups/format/backup-names";
import { type FileAddress, UnusableFileError } from "@quorate/backups/reading/backup-files";
import type { Gap, RevisionsRead, RevisionsRequest, RevisionVisitor } from "@quorate/backups/reading/past-revisions";
import { checkMemory } from "@quorate/host/system/memory-check";
import { throwIfBroken } from "@quorate/platform";
import { zonedTimeText } from "@quorate/platform/formats";
import { printable } from "@quorate/platform/terminal-text";
import { CommandError } from "../command/errors.ts";
import type { FlagValues } from "../command/flags.ts";
import type { Output } from "../session/output-format.ts";

export type { Gap };

/** A backup or an increment. `timeMs` and `revision` are 0 if the file name does not contain them. */
export type StoredFile = Pick<Backup, "name" | "timeMs" | "revision">;

/** The name under which all increments are reported as one file. */
export const INCREMENTS = "increments";

export const FROM_ADVICE = "--from names a snapshot file, or a directory or s3:// URL with backups";
const REPLACED_ADVICE =
  'for changes before its restore or rescue, --from takes the name of an earlier backup, as "quorate backup list" shows it';

/** Reads the files of --identity. Call it once, because a file may be a pipe. Rejects with CommandError. */
export async function identitiesOf(values: FlagValues): Promise<string[]> {
  if (!values.isSet("identity")) return [];

  const { readIdentities } = await import("@quorate/host/offline-tools");
  const text = values.text("identity");
  try {
    // If the path cannot be examined, reading it reports why.
    return readIdentities(existsSync(text) ? [text] : text.split(",").filter(Boolean));
  } catch (error) {
    throw new CommandError((error as Error).message);
  }
}

export interface BackupsRequest extends Required<RevisionsRequest> {
  /** The age private keys. */
  readonly identities: readonly string[];
  readonly environment: NodeJS.ProcessEnv;
}

export interface BackupsResult {
  /** The full backups that were read, and then the increments as one. */
  readonly files: readonly StoredFile[];
  /** The last revision that was read. */
  readonly revision: number;
  /** The gap at which the reading has ended early, if any. */
  readonly end: Gap | undefined;
  /** True if increments may follow the last backup, whether or not they were found. */
  readonly hasChain: boolean;
}

/**
 * Visits all records of the plan's first backup, and then the later changes, in ascending order. A file's name is a
 * backup's, or INCREMENTS. Rejects with CommandError if a backup is unusable, or an increment could not be fetched.
 */
export async function readBackups(
  plan: ReadingPlan,
  request: BackupsRequest,
  visit: RevisionVisitor,
  output: Output,
): Promise<BackupsResult> {
  const encrypted = plan.backups.find(({ name }) => isEncryptedName(name));
  if (encrypted !== undefined && request.identities.length === 0) {
    const reason = "it is encrypted with age: name the file with its private key in --identity";
    throw failure(`the backup ${encrypted.name} cannot be read: ${reason}`);
  }

  const { ContradictionError, visitRevisions } = await import("@quorate/backups/reading/past-revisions");
  const { DestinationFiles } = await import("@quorate/host/backups/destination-files");
  const files = new DestinationFiles({
    ...request,
    directory: tmpdir(),
    keepsAll: false,
    progress: (text) => output.progress(() => printable(text)),
    onWait: (text) => output.notice(printable(text)),
  });

  const names = new Set(plan.backups.map(({ name }) => name));
  const take: RevisionVisitor = (record, stamp, name) => {
    checkMemory();
    visit(record, stamp, names.has(name) ? name : INCREMENTS);
  };

  try {
    return resultOf(plan, await visitRevisions(plan, request, files, take));
  } catch (error) {
    output.endProgress();
    throwIfBroken(error);
    if (error instanceof CommandError) throw error;
    if (error instanceof ContradictionError) throw failure(error.message);
    if (error instanceof UnusableFileError) {
      const { name, place } = error.file;
      const file = names.has(name) ? `the backup ${name}` : `the increment ${place}/${name}`;
      throw failure(`${file} cannot be read: ${error.reason}`);
    }
    throw failure(`the backups from ${plan.backups[0]!.name} on cannot be read: ${(error as Error).message}`);
  } finally {
    files.close();
  }
}

/** Resolves with the IDs of the members that a full backup lists, in hexadecimal. Rejects with CommandError. */
export async function memberIdsInBackup(backup: FileAddress, request: BackupsRequest): Promise<string[]> {
  const { memberIdsIn } = await import("@quorate/host/offline-tools");
  const { DestinationFiles } = await import("@quorate/host/backups/destination-files");
  const files = new DestinationFiles({ ...request, directory: tmpdir(), keepsAll: false });
  try {
    return memberIdsIn(backup.name, await files.open(backup));
  } catch (error) {
    throwIfBroken(error);
    throw failure((error as Error).message);
  } finally {
    files.close();
  }
}

/** Describes a gap. One after revision 0 is what lies before the oldest backup. */
export function gapText({ after, until, why }: Gap): string {
  const revisions = after === 0 ? `up to revision ${until}` : `from revision ${after + 1} to ${until}`;
  return `the changes ${revisions} were not all found: ${why}`;
}

/** Says why nothing before the first backup is known. */
export function beginningText({ backups, isNamed }: ReadingPlan): string {
  const { name, origin } = backups[0]!;
  if (isNamed) return `${name} is compacted`;

  // Naming the destination would select this cluster's history again.
  const wasRecovered = origin !== undefined && origin.replaces.length > 0;
  const advice = wasRecovered ? REPLACED_ADVICE : FROM_ADVICE;
  return `this cluster has no backup before ${name}, which is too new; ${advice}`;
}

/** Says why a reading has gone no further. */
export function endText({ backups, choice, end }: ReadingPlan, result: BackupsResult): string {
  if (result.end !== undefined) return result.end.why;

  const { revision, hasChain } = result;
  const { name, place } = backups.at(-1)!;
  const isDated = end.timeMs > 0 && revision >= end.revision;
  const ending = `ends at revision ${revision}${isDated ? ` (${zonedTimeText(end.timeMs)})` : ""}`;
  if (choice !== null) return `${printable(place)} ${ending}`;
  if (!hasChain) return `${name} ${ending}`;

  return `${name} ${ending}, and was read without the increments of its continuous backup: name their whole destination with --from`;
}

function resultOf(
  { archive }: ReadingPlan,
  { files: backups, revision, gaps, hasChain }: RevisionsRead,
): BackupsResult {
  const files = backups.map((each) => ({ name: each.name, timeMs: each.timeMs, revision: each.revision || revision }));

  // The last backup may have ended the reading, after the increments of an earlier one.
  const increments = backups.flatMap((backup) => archive.incrementsAfter(backup));
  const last = increments.find((each) => each.revision >= revision) ?? increments.at(-1);
  if (last !== undefined && revision > files[0]!.revision) {
    files.push({ name: INCREMENTS, timeMs: last.timeMs, revision: Math.min(revision, last.revision) });
  }

  return { files, revision, hasChain, end: gaps.find(({ after }) => after >= revision) };
}

function failure(text: string): CommandError {
  const cause = new Error("--from names another backup, and --from none continues without one");
  return new CommandError(printable(text), { cause });
}
