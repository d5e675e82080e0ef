/**
 * The names of the subcommands of `quorate`. They are kept apart from the implementations, because every invocation
 * loads this file.
 */

/**
 * The subcommands for the top-level help page, each with a one-line description. The commands of `quorate ctl` are not
 * listed individually.
 */
export const SUBCOMMANDS: readonly (readonly [words: string, does: string])[] = [
  ["serve", "run a member; clients find it at 127.0.0.1:2379"],
  ["cluster up", "run three members on this machine"],
  ["cluster invite", "print the command, with a join token, that adds another machine"],
  ["cluster help", "show the commands for membership changes and disaster recovery"],
  ["cluster status", "show a cluster's members and health"],
  ["console", "serve a remote cluster's web console on this machine"],
  ["top", "show which clients, methods and prefixes keep the members busy"],
  ["ls", "list one level of keys"],
  ["export", "print the keys under a prefix as YAML, JSON or .env"],
  ["import", "load such a file under a prefix, after a diff"],
  ["revert", "take a prefix back to a past moment"],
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

/** The subcommands that admin-commands.ts runs. */
export const ADMIN_COMMANDS = [
  "ls",
  "export",
  "import",
  "revert",
  "top",
  "history",
  "undelete",
  "diff",
  "space",
  "backup",
  "exec",
] as const;
export type AdminCommand = (typeof ADMIN_COMMANDS)[number];

/** The commands of `quorate ctl` that also work without the word `ctl`. */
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

/** The hidden command with which the shell completion scripts request candidates: `quorate __offer WORD...`. */
export const COMPLETION_REQUEST = "__offer";
