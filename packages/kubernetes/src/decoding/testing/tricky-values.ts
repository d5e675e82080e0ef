/** Makes JSON values whose names and strings a YAML reader could take for something else. */
import type { FuzzRandom } from "@quorate/platform/testing";

const PIECES: readonly string[] = [
  ..." \n\n\t\r:#-?*&!|>'\"%@`,[]{}\\~=+._0179aeExbo\0\x1b\x7f\x85\xa0\u2028\u202e\ufeff😀ü",
  ...["y", "No", "on", "null", "true", "<<", "---", "...", ".inf", ".NaN", "0x1F", "0o7", "0b1", "1e3", "1:30", ": "],
  ...["2027-01-01", "T01:02:03Z", " #", "__proto__", "long".repeat(300)],
];

export function trickyValue(random: FuzzRandom, depth = 0): unknown {
  const text = (): string => random.list(random.below(5), () => random.pick(PIECES)).join("");
  const inner = (): unknown => trickyValue(random, depth + 1);
  switch (depth === 0 ? 0 : depth === 3 ? 2 + random.below(4) : random.below(6)) {
    case 0:
      return Object.fromEntries(random.list(random.below(6), () => [text(), inner()]));
    case 1:
      return random.list(random.below(4), inner);
    case 2:
      return random.pick([null, true, false, 0, -7, 1.5, 1e-7, 1e21]);
    default:
      return text();
  }
}
