/**
 * Replaces what differs from one run to the next. Everything else in a transcript is exact, so the lines around a
 * placeholder keep the padding that the real value had.
 */

/** What to find, and the literal text that stands for it. */
export type Mask = readonly [find: string | RegExp, placeholder: string];

const VERSIONS: readonly Mask[] = [
  [/(?<=^quorate |Quorate )\d+\.\d+\.\d+\S*/gm, "<version>"],
  [/(?<=Node )v\d+\.\d+\.\d+(, \w+-\w+)?/g, "<version>"],
  [/(?<=^commit )\S+/gm, "<commit>"],
];

const TIMES: readonly Mask[] = [
  [/\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z/g, "<timestamp>"],
  [/\d{8}T\d{6}/g, "YYYYMMDDThhmmss"],
  // The help pages' example in quotes, and the date that a transcript names, do not vary.
  [/(?<!")(?!2001)\d{4}-\d\d-\d\d \d\d:\d\d:\d\d/g, "YYYY-MM-DD hh:mm:ss"],
  [/(?<=hh:mm:ss\.)\d{3}/g, "sss"],
  [/\d{4}-\d\d-\d\d \d\d:\d\d(?= UTC)/g, "YYYY-MM-DD hh:mm"],
  [/(?<=took (= )?)[\d.]+[mµ]?s|(?<=hh:mm:ss \()[\d.]+ m?s/g, "<duration>"],
  [/(?<="(delay|lag|logWrite|databaseWrite)Ms": )[\w.]+/g, "<duration>"],
  // What is left of a lease's 900 s.
  [/(?<=remaining\(|"ttlSeconds":| B +)[89]\d\d(?=s|,)/g, "TTL"],
  // A restore derives the new revision from the time.
  [/(?<=raise the revision to )\d+/g, "<revision>"],
];

const IDS: readonly Mask[] = [
  [/(?<=^lease )\w+(?= granted with TTL\(\d+s\)$)|(?<=(job|office)\/)[0-9a-f]+\b/gm, "<lease>"],
  [/(?<=\()\S+(?=, process \d)/g, "<host>"],
  [/(?<=process )\d+/g, "<pid>"],
  [/(?<=port |(add|until|give) 127\.0\.0\.1:|clients and )\d{5}/g, "<port>"],
  [/(?<=q1-|\/open-)[\w-]{40,}/g, "<secret>"],
  [/(?<="(series|chain|timeline)":")\w+/g, "<id>"],
  // A snapshot's hash covers the member's port.
  [/^[0-9a-f]+(?=, \d+, \d+, \d+ kB)|(?<=^\{"hash":)\d+/gm, "<hash>"],
];

/** Members append entries of their own at times, and their files hold ports and times. */
const SIZES_AND_INDEXES: readonly Mask[] = [
  [/\b\d\d kB/g, "NN kB"],
  // What a defragmentation would free depends on when the member last wrote its files.
  [/(?<=NN kB, )\d+%/g, "N%"],
  [/(?<=NN kB {3}\| )\d[^|]+/g, "N B         "],
  [/(?<="(dbSize|dbSizeInUse)Bytes": |"liveBytes":(?=\d+,"quota)|"current-db-size[\w-]*":)-?\d+/g, "<size>"],
  [/(?<=entry |"raft(Applied)?Index": )\d+/g, "<index>"],
  [/(?<=true, false, 2, )\d+, \d+/g, "<index>, <index>"],
  [/(?<=leader \| 2 {4}\| )\d+ +\| \d+ +/g, "NN    | NN      "],
];

/** `cluster status --watch` may print again before a signal reaches it. */
const LATER_STATUSES: Mask = [/(?<=no failure\.\n\n)<timestamp>.*/gs, ""];

export const STANDARD_MASKS: readonly Mask[] = [...VERSIONS, ...TIMES, ...IDS, ...SIZES_AND_INDEXES, LATER_STATUSES];

/** For a member whose ID follows from a free port, and for its CA's certificates and tokens. */
export const RANDOM_ID_MASKS: readonly Mask[] = [
  [/\b[0-9a-f]{12,38} {2,}/g, "<id>".padEnd(40)],
  [/\b[0-9a-f]{12,}\b|(?<=quorate )[0-9a-f]{8}/g, "<id>"],
];

const ESCAPE = "\x1b";

/** Leaves what a person sees: no carriage returns, and none of a prompt's cursor movements. */
export const TERMINAL_MASKS: readonly Mask[] = [
  ["\r", ""],
  // Progress, which a slow run shows and then erases.
  [new RegExp(`^.*${ESCAPE}\\[K`, "gm"), ""],
  [new RegExp(`${ESCAPE}\\[(\\d+G|0J)`, "g"), ""],
  [new RegExp(`${ESCAPE}\\[H${ESCAPE}\\[J.*`, "gs"), "<screen>\n"],
];

export function maskOutput(output: string, masks: readonly Mask[]): string {
  return masks.reduce((text, [find, placeholder]) => text.replaceAll(find, () => placeholder), output);
}
