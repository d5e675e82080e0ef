/** Replaces what differs from one run to the next. Everything else in a transcript is exact. */

/** What to find, and the literal text that stands for it. */
export type Mask = readonly [find: string | RegExp, placeholder: string];

export const STANDARD_MASKS: readonly Mask[] = [
  [/(?<=^quorate |^Quorate |^Quorate Version: )\d+\.\d+\.\d+\S*/gm, "<version>"],
  [/(?<=Node(\.js)? )v\d+\.\d+\.\d+(, \w+-\w+)?/g, "<version>"],
  [/(?<=^commit )\S+/gm, "<commit>"],
  [/\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z/g, "<timestamp>"],
];

export function maskOutput(output: string, masks: readonly Mask[]): string {
  return masks.reduce((text, [find, placeholder]) => text.replaceAll(find, () => placeholder), output);
}
