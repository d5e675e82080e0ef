/**
 * The words that may follow `quorate`. They lie apart from what they start, because every command reads them.
 */

/** What `quorate` does by itself, besides the commands of `quorate ctl`: words to type, and what they do. */
export const PARTS: readonly (readonly [words: string, does: string])[] = [
  ["serve", "run a member; clients find it at 127.0.0.1:2379"],
  ["cluster up", "run three members on this machine"],
  ["cluster invite", "print the command by which another machine joins"],
  ["cluster help", "show the commands that replace members, and rescue or restore a cluster"],
  ["cluster status", "show a cluster's members and what is wrong with it"],
  ["ctl", "talk to a cluster: all of etcdctl's commands"],
  ["exec", "run a command while it holds a lock"],
  ["utl", "work on files: snapshots, hashes, data directories (etcdutl's commands)"],
  ["version", "show the version"],
];

/** Commands of `quorate ctl` that are found without that word, too. */
export const SHORT_COMMANDS: readonly string[] = [
  "put",
  "get",
  "del",
  "watch",
  "txn",
  "lease",
  "lock",
  "elect",
  "member",
  "endpoint",
  "snapshot",
  "completion",
];

/** `quorate __offer WORD...` is how the completion scripts ask what the last word may become. */
export const OFFER = "__offer";
