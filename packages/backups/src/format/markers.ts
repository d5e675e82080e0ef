/**
 * Formats and parses markers: empty files beside a backup, whose names say what the backup's own name cannot, because
 * that is a public format. So one listing tells everything that the catalog needs.
 *
 *   backup   quorate-20261224T180000Z-rev4711-cdf818194e3a8c32.db
 *   owner     .owner-20261224T180000Z-rev4711-cdf818194e3a8c32-3fa9c27b-90b1c4e7a2d35f68
 *                                                              series   the first bytes of the file's last 32
 *   hold      .owner-20261224T180000Z-rev4711-cdf818194e3a8c32-00000000-5be1c0de0000002a
 *                                                                       the link to its chain
 *   origin    .owner-20261224T180000Z-rev4711-cdf818194e3a8c32-t7d01e6b4_a19c3f0aa.4690_r8e9e05c52164694d
 *                                                              timeline  ancestors      replaced clusters
 *
 * A contested timeline begins with "x" instead of "t". After a recovery, "_m" and its Unix time in ms come last.
 *
 * The markers of an encrypted backup have `.age` after the cluster ID. A release ignores markers that it does not know.
 */
import { type Ancestor, type Backup, backupOf, type Origin } from "./backup-names.ts";
import { type ChainLink, linkOf, linkText } from "./increment-names.ts";

export const MARKER_PREFIX = ".owner-";

export type MarkerFact =
  | { readonly kind: "owner"; readonly series: string; readonly digest: string }
  | { readonly kind: "hold"; readonly link: ChainLink }
  | { readonly kind: "origin"; readonly origin: Origin };

/** `backup` has only what its name says. The backup itself may be missing. */
export type Marker = MarkerFact & { readonly name: string; readonly backup: Backup };

/** A name has at most 255 bytes. The markers of earlier backups name the ancestors that are left out. */
const ANCESTORS_MAX = 3;
const REPLACED_MAX = 2;

const HOLD_SERIES = "00000000";
const MARKER = /^\.owner-(\w+-rev\d+-[0-9a-f]+)(\.age)?-(.+)$/;
const OWNER_OR_HOLD = /^([0-9a-f]{8})-([0-9a-f]{16})$/;
const ORIGIN = /^([tx])([0-9a-f]{8})((?:_a[0-9a-f]{8}(?:\.\d{1,16})?)*)((?:_r[0-9a-f]{1,16})*)(?:_m(\d{1,15}))?$/;

/** Returns the text with which the names of a backup's markers begin. */
export function markerPrefixOf({ name }: Pick<Backup, "name">): string {
  const stem = name.slice("quorate-".length).replace(".db", "");
  return `${MARKER_PREFIX}${stem}-`;
}

export function markerName(backup: Pick<Backup, "name">, fact: MarkerFact): string {
  const prefix = markerPrefixOf(backup);
  switch (fact.kind) {
    case "owner":
      return `${prefix}${fact.series}-${fact.digest}`;
    case "hold":
      return `${prefix}${HOLD_SERIES}-${linkText(fact.link)}`;
    case "origin":
      return `${prefix}${originText(fact.origin)}`;
  }
}

/** Parses a file name. Returns null if it is no marker that this release knows. */
export function markerOf(name: string): Marker | null {
  const [, stem, encryption = "", factText = ""] = MARKER.exec(name) ?? [];
  if (stem === undefined) return null;

  const backup = backupOf(`quorate-${stem}.db${encryption}`);
  const fact = factOf(factText);
  if (backup === null || fact === null) return null;

  return { ...fact, name, backup };
}

/** Returns a function that adds to a backup what its markers say. Owners or origins that disagree count as none. */
export function markerLookup(markers: readonly Marker[]): <Each extends Backup>(backup: Each) => Each {
  const byBackup = new Map<string, Marker[]>();
  for (const marker of markers) {
    const known = byBackup.get(marker.backup.name) ?? [];
    byBackup.set(marker.backup.name, [...known, marker]);
  }

  return (backup) => {
    const own = byBackup.get(backup.name) ?? [];
    const owners = own.filter((marker) => marker.kind === "owner");
    const origins = own.filter((marker) => marker.kind === "origin");
    const hold = own.findLast((marker) => marker.kind === "hold");
    const hasOneOwner = new Set(owners.map(({ series }) => series)).size === 1;

    return {
      ...backup,
      series: hasOneOwner ? owners[0]!.series : "",
      ...(hold !== undefined && { link: hold.link }),
      ...(origins.length === 1 && { origin: origins[0]!.origin }),
    };
  };
}

function originText({ timeline, ancestors, replaces, recoveredMs, isContested }: Origin): string {
  const ancestorTexts = ancestors
    .slice(0, ANCESTORS_MAX)
    .map(({ id, revision }) => (revision === Infinity ? `a${id}` : `a${id}.${revision}`));
  const replacedTexts = replaces.slice(0, REPLACED_MAX).map((clusterId) => `r${clusterId}`);
  const timeTexts = recoveredMs === undefined ? [] : [`m${recoveredMs}`];
  return [`${isContested ? "x" : "t"}${timeline}`, ...ancestorTexts, ...replacedTexts, ...timeTexts].join("_");
}

function factOf(text: string): MarkerFact | null {
  const [, series, digits = ""] = OWNER_OR_HOLD.exec(text) ?? [];
  if (series === HOLD_SERIES) return { kind: "hold", link: linkOf(digits)! };
  if (series !== undefined) return { kind: "owner", series, digest: digits };

  const [, letter, timeline, ancestorsText = "", replacedText = "", timeText] = ORIGIN.exec(text) ?? [];
  if (timeline === undefined) return null;

  const ancestors = ancestorsText.split("_a").slice(1).map(ancestorOf);
  const replaces = replacedText.split("_r").slice(1);
  const origin = { timeline, ancestors, replaces, ...(timeText !== undefined && { recoveredMs: Number(timeText) }) };
  return { kind: "origin", origin: letter === "x" ? { ...origin, isContested: true } : origin };
}

function ancestorOf(text: string): Ancestor {
  const [id = "", revision] = text.split(".");
  return { id, revision: Number(revision ?? Infinity) };
}
