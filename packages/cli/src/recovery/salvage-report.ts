/**
 * Formats the report on a salvage (the recovery of readable data from a corrupt data directory). The report says what
 * is corrupt, and which data could not be recovered. Keys and names are quoted, so that they cannot inject terminal
 * escapes.
 */

import type { Loss, SalvagedCopy } from "@quorate/host/recovery/recovery-target";
import { type Corruption, quoted } from "@quorate/platform";
import { printable } from "@quorate/platform/terminal-text";

/**
 * The most corruptions or revision ranges to list, because a failing disk produces thousands. `quorate utl verify`
 * lists them all.
 */
const LISTED_MAX = 20;

export function corruptionText({ path, offset, detail }: Corruption): string {
  return printable(`${path} at offset ${offset}: ${detail}`);
}

export function revisionsText({ first, last }: { readonly first: number; readonly last: number }): string {
  return first === last ? `revision ${first}` : `revisions ${first} to ${last}`;
}

/**
 * Returns the report on one corrupt data directory whose readable data was recovered. `names` maps the paths of backups
 * to their display names. `betterPath` is set if the cluster will be recovered from another copy of the data instead.
 * This directory's losses do not matter then, and are not listed.
 */
export function salvageLines(copy: SalvagedCopy, names: ReadonlyMap<string, string>, betterPath?: string): string[] {
  const { path, corruptions, replayedCount, usedBackups, usedDonors, loss } = copy;
  const more = corruptions.length - LISTED_MAX;
  const sources = [
    "what is intact in its database",
    ...(replayedCount > 0
      ? [`${counted(replayedCount, "entry", "entries")} of ${usedDonors.length > 0 ? "the WALs" : "its WAL"}`]
      : []),
    ...usedDonors.map((each) => `what is intact in ${each}`),
    ...usedBackups.map((each) => names.get(each) ?? each),
  ];
  const found = [
    `${path} is corrupt:`,
    ...corruptions.slice(0, LISTED_MAX).map((each) => `  ${corruptionText(each)}`),
    ...(more > 0 ? [`  and ${more} more`] : []),
  ];
  if (betterPath !== undefined)
    return [
      ...found,
      `${path} is left out, because its salvage is incomplete, and ${betterPath} has at least as much.`,
    ];
  const origin = `It is salvaged from ${sources.join(", and ")}.`;
  if (loss === null) return [...found, `${origin} No key, lease or user is lost.`];
  const advice =
    "A snapshot, a backup or a copy of another member's data directory may have what is lost: name it as an argument of this command.";
  return [
    ...found,
    `${origin} The salvage is incomplete:`,
    ...lossLines(loss, copy.recreatedTtlSeconds),
    ...(usedBackups.length === 0 ? [advice] : []),
  ];
}

export function lossLines(loss: Loss, recreatedTtlSeconds: number): string[] {
  return [...keyLines(loss), ...unnamedLines(loss), ...tableLines(loss, recreatedTtlSeconds)].map(
    (line) => `  ${line}`,
  );
}

function keyLines({ keys, expiredKeys, uncertainKeys }: Loss): string[] {
  const named = [...keys].sort(([one], [other]) => (one < other ? -1 : 1));
  return [
    ...named.map(([key, loss]) => {
      if (loss.kind === "deletion")
        return `${keyText(key)} has its value of revision ${loss.revision}, but may have been deleted since`;
      const result =
        loss.olderRevision === 0 ? "is lost" : `has gone back to its older value of revision ${loss.olderRevision}`;
      return `${keyText(key)}, written at revision ${loss.revision}, ${result}`;
    }),
    ...expiredKeys.map(
      (key) => `${keyText(key)} is left out: its last known value belongs to a lease that has expired or was revoked`,
    ),
    ...uncertainKeys.map(
      (key) => `${keyText(key)} may be wrong: a write to it in the WAL depends on something that is lost`,
    ),
  ];
}

/**
 * Summarizes all ranges of lost revisions in one paragraph. They are not listed one by one, because a corrupt
 * compression dictionary causes thousands of them.
 */
function holeLines(unnamed: Loss["unnamed"]): string[] {
  if (unnamed.length === 0) return [];
  const ranges: { first: number; last: number }[] = [];
  for (const { first, last } of unnamed) {
    const previous = ranges.at(-1);
    if (previous !== undefined && first <= previous.last + 1) previous.last = Math.max(previous.last, last);
    else ranges.push({ first, last });
  }
  const all = { first: ranges[0]!.first, last: ranges.at(-1)!.last };
  const where = ranges.length > LISTED_MAX ? `parts of ${revisionsText(all)}` : ranges.map(revisionsText).join(", ");
  const count = unnamed.reduce((sum, { recordCount }) => sum + (recordCount ?? Number.NaN), 0);
  const what = Number.isNaN(count)
    ? `Changes in ${where} may be lost`
    : `${counted(count, "change", "changes")} in ${where} ${count === 1 ? "is" : "are"} lost`;
  const effect = unnamed.some(({ mayHideChanges }) => mayHideChanges)
    ? `A key that was not written after revision ${all.last} may be missing, may have gone back to an older value, or may be back after its deletion.`
    : "Those keys are missing, unless they were written again later.";
  const likelyKeys = [...new Set(unnamed.flatMap((each) => each.likelyKeys))].sort();
  return [
    `${what}, and the ${count === 1 ? "name of its key" : "names of their keys"} cannot be known. ${effect}`,
    ...(likelyKeys.length === 0
      ? []
      : ["  The corrupt bytes suggest these keys, of which some may be wrong or missing:"]),
    ...likelyKeys.map((key) => `    ${keyText(key)}`),
  ];
}

function unnamedLines({ unnamed, entries, isManifestIncomplete }: Loss): string[] {
  const lines = holeLines(unnamed);
  for (const { firstIndex, lastIndex } of entries) {
    const which =
      lastIndex === Infinity
        ? `Entries of the WAL from ${firstIndex} on, if there were any, are`
        : firstIndex === lastIndex
          ? `Entry ${firstIndex} of the WAL is`
          : `Entries ${firstIndex} to ${lastIndex} of the WAL are`;
    lines.push(
      `${which} lost, and nothing tells which keys were written there. Any key may be missing, have an older value, or be back after its deletion.`,
    );
  }
  if (isManifestIncomplete) {
    lines.push(
      "Without the whole manifest, nothing shows whether the newest revision file is there, and dictionaries cannot be verified.",
    );
  }
  return lines;
}

function tableLines({ areRowsLost, recreatedLeases, revokedRoles }: Loss, recreatedTtlSeconds: number): string[] {
  if (!areRowsLost) return [];
  const leases = recreatedLeases.map(
    (id) =>
      `Lease ${BigInt.asUintN(64, id).toString(16)} has keys and an unknown TTL: it gets one of ${recreatedTtlSeconds} s`,
  );
  const lines = [
    "Changes of leases, users and roles may be lost: some may be missing, or be back after their removal.",
    ...leases,
  ];
  if (revokedRoles === null) return lines;
  return [
    ...lines,
    "It cannot be known who had access. So authentication is turned on, root gets a new password, and all other users lose their roles.",
    ...[...revokedRoles].map(
      ([user, roles]) => `  User ${quoted(user)} had the roles ${roles.map((role) => quoted(role)).join(", ")}`,
    ),
  ];
}

function keyText(key: string): string {
  return quoted(Buffer.from(key, "latin1"));
}

function counted(count: number, one: string, many: string): string {
  return `${count} ${count === 1 ? one : many}`;
}
