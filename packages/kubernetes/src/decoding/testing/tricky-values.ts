/** Makes JSON values whose names and strings a YAML reader could take for something else. */
import type { FuzzRandom } from "@quorate/platform/testing";

const CHARACTERS = " \n\n\t\r:#-?*&!|>'\"%@`,[]{}\\~=+._0179aeExbo\0\x1b\x7f\x85\xa0\u2028\u202e\ufeff😀ü";
const WORDS = ["y", "No", "on", "null", "true", "<<", "---", "..."];
const NUMBERS = [".inf", ".NaN", "0x1F", "0o7", "0b1", "1e3", "1:30"];
const FRAGMENTS = [": ", "2027-01-01", "T01:02:03Z", " #", "__proto__", "long".repeat(300)];
const PIECES: readonly string[] = [...CHARACTERS, ...WORDS, ...NUMBERS, ...FRAGMENTS];

const DEPTH_MAX = 3;
const LEAVES = ["scalar", "text", "text", "text"] as const;
const KINDS = ["map", "list", ...LEAVES] as const;

/** At the depth 0, the value is a map. */
export function trickyValue(random: FuzzRandom, depth = 0): unknown {
  const text = (): string => random.list(random.below(5), () => random.pick(PIECES)).join("");
  const inner = (): unknown => trickyValue(random, depth + 1);

  const kinds = depth === DEPTH_MAX ? LEAVES : KINDS;
  switch (depth === 0 ? "map" : random.pick(kinds)) {
    case "map":
      return Object.fromEntries(random.list(random.below(6), () => [text(), inner()]));
    case "list":
      return random.list(random.below(4), inner);
    case "scalar":
      return random.pick([null, true, false, 0, -7, 1.5, 1e-7, 1e21]);
    case "text":
      return text();
  }
}
