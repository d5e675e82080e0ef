/**
 * Formats and parses the names of increments. An increment holds what has changed since the previous one. A *chain* is
 * the increments that one process writes, numbered from 0 without a gap. The full backups that this process makes
 * meanwhile are the chain's *bases*.
 *
 *   increment-cdf818194e3a8c32-5be1c0de-00000042-20261224T180010Z-rev4711-4790.inc
 *             cluster ID       chain    sequence newest change    after, up to
 *
 * The name of an encrypted increment ends in `.inc.age`.
 */

export interface Increment extends ChainLink {
  readonly name: string;
  /** The cluster ID in hexadecimal. */
  readonly clusterId: string;
  /** The Unix time of the newest change, in ms. A name keeps whole seconds. */
  readonly timeMs: number;
  /** The increment has the revisions after `afterRevision` up to `revision`: none if only leases or users changed. */
  readonly afterRevision: number;
  readonly revision: number;
}

/** Where the increments of a full backup are: those of `chain` from `sequence` on have every later change. */
export interface ChainLink {
  /** The chain's random ID: 8 hexadecimal digits. */
  readonly chain: string;
  readonly sequence: number;
}

export const INCREMENT_PREFIX = "increment-";

const NAME =
  /^increment-(?<clusterId>[0-9a-f]{1,16})-(?<chain>[0-9a-f]{8})-(?<sequence>\d{8,10})-(?<time>\d{8}T\d{6}Z)-rev(?<afterRevision>\d{1,16})-(?<revision>\d{1,16})\.inc/;

export function incrementName(increment: Omit<Increment, "name">, isEncrypted: boolean): string {
  const prefix = chainPrefix(increment.clusterId, increment.chain);
  const sequence = String(increment.sequence).padStart(8, "0");
  const time = formatTime(increment.timeMs);
  const extension = isEncrypted ? "inc.age" : "inc";
  return `${prefix}${sequence}-${time}-rev${increment.afterRevision}-${increment.revision}.${extension}`;
}

/** Returns the text with which the names of a chain's files begin. */
export function chainPrefix(clusterId: string, chain: string): string {
  return `${INCREMENT_PREFIX}${clusterId}-${chain}-`;
}

/** Parses a file name. Returns null unless {@link incrementName} could have produced it. */
export function incrementOf(name: string): Increment | null {
  const parts = NAME.exec(name)?.groups;
  if (parts === undefined) return null;

  const timeMs = parseTime(parts.time!);
  if (Number.isNaN(timeMs)) return null;

  const increment = {
    name,
    clusterId: parts.clusterId!,
    chain: parts.chain!,
    sequence: Number(parts.sequence),
    timeMs,
    afterRevision: Number(parts.afterRevision),
    revision: Number(parts.revision),
  };
  // The pattern also matches extra leading zeros, February 30, and any text after the extension.
  const isCanonical = incrementName(increment, name.endsWith(".age")) === name;
  return isCanonical ? increment : null;
}

/** Encodes a link as 16 hexadecimal digits, for a backup's trailer and for its hold marker. */
export function linkText({ chain, sequence }: ChainLink): string {
  return `${chain}${sequence.toString(16).padStart(8, "0")}`;
}

/** Parses the result of {@link linkText}. Returns undefined for any other text. */
export function linkOf(text: string): ChainLink | undefined {
  if (!/^[0-9a-f]{16}$/.test(text)) return undefined;
  return { chain: text.slice(0, 8), sequence: Number.parseInt(text.slice(8), 16) };
}

/** Formats a Unix time as 20261224T180010Z. */
function formatTime(timeMs: number): string {
  // biome-ignore lint/style/noRestrictedGlobals: Date only formats the given time, and reads no clock.
  return new Date(timeMs).toISOString().replace(/[-:]|\.\d+/g, "");
}

/** Parses the result of {@link formatTime}. Returns NaN for an invalid time. */
function parseTime(text: string): number {
  const withSeparators = text.replace(/(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)/, "$1-$2-$3T$4:$5:");
  // biome-ignore lint/style/noRestrictedGlobals: Date only parses the text, and reads no clock.
  return Date.parse(withSeparators);
}
