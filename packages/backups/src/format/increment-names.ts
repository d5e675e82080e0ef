/**
 * Formats and parses the names of increments. An increment holds what has changed since the previous one. A *chain* is
 * the unbroken run of increments that one process writes, numbered from 0. The full backups that this process makes
 * meanwhile are the chain's *bases*.
 *
 *   increment-cdf818194e3a8c32-5be1c0de-00000042-20261224T180010Z-rev4711-4790.inc
 *             cluster ID       chain    sequence newest change    after, up to
 *
 * The name of an encrypted increment ends in `.inc.age`. Earlier releases ignore these files.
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
  /^increment-([0-9a-f]{1,16})-([0-9a-f]{8})-(\d{8,10})-(\d{4})(\d\d)(\d\dT\d\d)(\d\d)(\d\dZ)-rev(\d{1,16})-(\d{1,16})\.inc/;

export function incrementName(increment: Omit<Increment, "name">, isEncrypted: boolean): string {
  const { clusterId, chain, sequence, timeMs, afterRevision, revision } = increment;
  // biome-ignore lint/style/noRestrictedGlobals: Date only formats the given time, and reads no clock.
  const time = new Date(timeMs).toISOString().replace(/[-:]|\.\d+/g, "");
  const rest = `${String(sequence).padStart(8, "0")}-${time}-rev${afterRevision}-${revision}`;
  return `${chainPrefix(clusterId, chain)}${rest}.inc${isEncrypted ? ".age" : ""}`;
}

/** Returns the text with which the names of a chain's files begin. */
export function chainPrefix(clusterId: string, chain: string): string {
  return `${INCREMENT_PREFIX}${clusterId}-${chain}-`;
}

/** Parses a file name. Returns null unless {@link incrementName} could have produced it. */
export function incrementOf(name: string): Increment | null {
  const [, clusterId, chain = "", sequence, year, month, hour, minute, second, after, last] = NAME.exec(name) ?? [];
  // biome-ignore lint/style/noRestrictedGlobals: Date only parses the text, and reads no clock.
  const timeMs = Date.parse(`${year}-${month}-${hour}:${minute}:${second}`);
  if (clusterId === undefined || Number.isNaN(timeMs)) return null;
  const numbers = { sequence: Number(sequence), timeMs, afterRevision: Number(after), revision: Number(last) };
  const increment = { name, clusterId, chain, ...numbers };
  return incrementName(increment, name.endsWith(".age")) === name ? increment : null;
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
