/** "Did you mean" suggestions for mistyped commands and flags. */
import { editDistance } from "@quorate/platform";
import { GLOBAL_FLAGS } from "../session/global-flags.ts";

/** For each command, the words that users are likely to try instead. */
const WORDS: Readonly<Record<string, readonly string[]>> = {
  "quorate serve": ["serve", "server", "start", "run", "agent", "etcd"],
  "quorate cluster up": ["cluster", "up"],
  "quorate cluster status": ["status", "health", "info"],
  "quorate console": ["console", "ui", "dashboard"],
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
  "quorate ls": ["ls", "list"],
  "quorate export": ["export", "dump"],
  "quorate import": ["import", "apply"],
  "quorate revert": ["revert", "rollback"],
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

/** The commands that exist only as `quorate ctl COMMAND`, and not as `quorate COMMAND`. */
const CTL_COMMANDS: readonly string[] = [
  ...["alarm", "auth", "check", "compaction", "downgrade", "make-mirror", "move-leader", "options"],
  ...["role", "user"],
];

const OTHERS_OF_CTL = CTL_COMMANDS.map((name) => [`quorate ctl ${name}`, [name]] as const);

/** The maximum edit distance for words of four or more letters. For shorter words it is 1. */
const EDIT_DISTANCE_MAX = 2;

/**
 * Returns the command that the user probably meant, or null if none is similar. `next` is the argument after `word`.
 */
export function suggestionFor(word: string, next = ""): string | null {
  // Consul users type `kv put` and `kv get`.
  if (word === "kv" && next !== "") return suggestionFor(next);
  if (word === "snapshot") return `quorate utl snapshot ${next}`;
  if (word.startsWith("-")) return `quorate ${isForCtl(word) ? "ctl" : "serve"} ${word}`;
  let best: string | null = null;
  let fewest = word.length < 4 ? 1 : EDIT_DISTANCE_MAX;
  for (const [command, words] of [...Object.entries(WORDS), ...OTHERS_OF_CTL]) {
    for (const each of words) {
      // A prefix match ranks above a match with one edit, so "pu" suggests `put` and not `up`. The shortest command
      // with that prefix wins.
      const isPrefix = word.length > 1 && each.startsWith(word);
      const count = isPrefix ? (each.length - word.length) / 100 : editDistance(word, each);
      if (count > fewest || (count === fewest && best !== null)) continue;
      best = command;
      fewest = count;
    }
  }
  return best;
}

/** True if `word` is one of etcdctl's global flags. */
function isForCtl(word: string): boolean {
  const [typed] = word.split("=");
  return GLOBAL_FLAGS.some(({ name, short }) => typed === `--${name}` || typed === `-${short}`);
}

/**
 * True if `typed` is a prefix of `name` or within two edits of it, the rule of etcdctl's CLI library. A transposition
 * counts as two edits.
 */
export function isSimilar(typed: string, name: string): boolean {
  return name.startsWith(typed) || editDistance(typed, name, 2) <= 2;
}
