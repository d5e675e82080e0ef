/** What somebody who mistyped a command or a flag probably meant. */
import { GLOBAL_FLAGS } from "./ctl/global-flags.ts";

/** Commands, each with the words that people try for it. */
const WORDS: Readonly<Record<string, readonly string[]>> = {
  "quorate serve": ["serve", "server", "start", "run", "agent", "etcd"],
  "quorate cluster up": ["cluster", "up"],
  "quorate cluster status": ["status", "health", "info"],
  "quorate exec": ["exec"],
  "quorate gateway start": ["gateway", "proxy"],
  "quorate utl": ["utl", "etcdutl"],
  "quorate utl snapshot": ["restore"],
  "quorate utl defrag": ["defrag"],
  "quorate utl hashkv": ["hashkv"],
  "quorate utl migrate": ["migrate"],
  "quorate version": ["version"],
  "quorate help": ["help"],
  "quorate ctl": ["ctl", "etcdctl"],
  "quorate put": ["put", "set", "create"],
  "quorate get": ["get"],
  "quorate get --prefix --keys-only": ["ls", "list"],
  "quorate del": ["del", "delete", "deleteall", "rm", "remove"],
  "quorate watch": ["watch"],
  "quorate txn": ["txn", "transaction"],
  "quorate lease": ["lease", "session"],
  "quorate lock": ["lock"],
  "quorate elect": ["elect", "election"],
  "quorate member": ["member", "members"],
  "quorate endpoint": ["endpoint", "endpoints"],
  "quorate snapshot": ["snapshot", "backup"],
  "quorate completion": ["completion"],
};

/** Those of `quorate ctl` that need this word. */
const CTL_COMMANDS: readonly string[] = [
  ...["alarm", "auth", "check", "compaction", "downgrade", "make-mirror", "move-leader", "options"],
  ...["role", "user"],
];

const OTHERS_OF_CTL = CTL_COMMANDS.map((name) => [`quorate ctl ${name}`, [name]] as const);

/** Mistyped letters that are forgiven in a word of four letters or more; shorter ones are forgiven one. */
const EDIT_DISTANCE_MAX = 2;

/** The command to type instead, or null if nothing is near. `next`: the word behind it. */
export function suggestionFor(word: string, next = ""): string | null {
  // Consul's commands for keys.
  if (word === "kv" && next !== "") return suggestionFor(next);
  if (word === "snapshot") return `quorate utl snapshot ${next}`;
  if (word.startsWith("-")) return `quorate ${isForCtl(word) ? "ctl" : "serve"} ${word}`;
  let best: string | null = null;
  let fewest = word.length < 4 ? 1 : EDIT_DISTANCE_MAX;
  for (const [command, words] of [...Object.entries(WORDS), ...OTHERS_OF_CTL]) {
    for (const each of words) {
      // A beginning of a word counts as less than a mistake: "pu" is put and not up. The shortest word that begins so is nearest.
      const isPrefix = word.length > 1 && each.startsWith(word);
      const count = isPrefix ? (each.length - word.length) / 100 : editDistance(word, each);
      if (count > fewest || (count === fewest && best !== null)) continue;
      best = command;
      fewest = count;
    }
  }
  return best;
}

/** Whether the flag is one of those that all of etcdctl's commands take. */
function isForCtl(word: string): boolean {
  const [typed] = word.split("=");
  return GLOBAL_FLAGS.some(({ name, short }) => typed === `--${name}` || typed === `-${short}`);
}

/** Whether two letters at most are wrong, or the rest is missing, as etcdctl's library decides. It counts swapped letters as two. */
export function isSimilar(typed: string, name: string): boolean {
  return name.startsWith(typed) || editDistance(typed, name, 2) <= 2;
}

/** How many letters are missing, too many, wrong, or swapped with their neighbour, which counts as `swap` mistakes. */
function editDistance(typed: string, meant: string, swap = 1): number {
  const rows = [Array.from({ length: meant.length + 1 }, (_, j) => j)];
  for (let i = 1; i <= typed.length; i++) {
    const row = [i];
    for (let j = 1; j <= meant.length; j++) {
      const isSame = typed[i - 1] === meant[j - 1];
      const isSwapped = i > 1 && j > 1 && typed[i - 1] === meant[j - 2] && typed[i - 2] === meant[j - 1];
      row.push(
        Math.min(
          rows[i - 1]![j]! + 1,
          row[j - 1]! + 1,
          rows[i - 1]![j - 1]! + (isSame ? 0 : 1),
          isSwapped ? rows[i - 2]![j - 2]! + swap : Number.POSITIVE_INFINITY,
        ),
      );
    }
    rows.push(row);
  }
  return rows[typed.length]![meant.length]!;
}
