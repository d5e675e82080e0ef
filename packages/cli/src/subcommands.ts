/**
 * The words that may follow `quorate`. They lie apart from what they start, because every command reads them.
 */

/** What `quorate` does by itself, besides the commands of `quorate ctl`: words to type, and what they do. */
export const SUBCOMMANDS: readonly (readonly [words: string, does: string])[] = [
  ["serve", "run a member; clients find it at 127.0.0.1:2379"],
  ["cluster up", "run three members on this machine"],
  ["cluster invite", "print the command, with a join token, that adds another machine"],
  ["cluster help", "show the commands for membership changes and disaster recovery"],
  ["cluster status", "show a cluster's members and health"],
  ["top", "show which clients, methods and prefixes keep the members busy"],
  ["history", "show when a key was changed, and by whom"],
  ["diff", "show what has changed under a prefix since some time"],
  ["undelete", "show who deleted keys and when, and put them back"],
  ["space", "show which prefixes fill the quota, and free space"],
  ["backup list", "list the backups that members have taken"],
  ["ctl", "talk to a cluster: all of etcdctl's commands"],
  ["exec", "run a command while it holds a lock"],
  ["utl", "work on files: snapshots, hashes, data directories (etcdutl's commands)"],
  ["gateway start", "forward TCP connections from one address to the members (etcd's gateway)"],
  ["version", "show the version"],
];

/** The parts that admin-commands.ts runs. */
export const ADMIN_COMMANDS = ["top", "history", "undelete", "diff", "space", "backup"] as const;
export type AdminCommand = (typeof ADMIN_COMMANDS)[number];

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
export const COMPLETION_REQUEST = "__offer";
