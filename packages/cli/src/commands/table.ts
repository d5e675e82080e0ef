/**
 * The commands of `quorate`. The top-level help page, the completion of the first word and the suggestions for a mistyped
 * one follow from this table. Every invocation loads it, so a row imports its command only when it starts.
 *
 * To add a command, write its file, such as keys/ls.ts, and add its row. A command below `cluster`, `ctl` or `utl` gets
 * its row in the file of that group.
 */

import type { Listed } from "../command/command.ts";
import type { Guess } from "../command/suggestions.ts";
import { type Start, startCluster, startCtl, startProgram, startWithSession } from "./starters.ts";

interface Entry {
  readonly name: string;
  /** The line on the help page. Without one, the entry is not listed. */
  readonly summary?: string;
  /** The words that users are likely to try instead. */
  readonly synonyms?: readonly string[];
}

export interface TopLevelRow extends Entry {
  /** The second words that the help page lists, or that are suggested. */
  readonly entries?: readonly Entry[];
  /** Every command spares the memory of a member beside it, unless it is a server itself, or does no work. */
  readonly isUnwatched?: (args: readonly string[]) => boolean;
  readonly start: Start;
}

const ALWAYS = (): boolean => true;

/** Returns entries that are suggested for their own names. */
function unlisted(...names: string[]): Entry[] {
  return names.map((name) => ({ name, synonyms: [name] }));
}

export const COMMANDS: readonly TopLevelRow[] = [
  {
    name: "serve",
    summary: "run a member; clients find it at 127.0.0.1:2379",
    synonyms: ["server", "start", "run", "agent", "etcd"],
    isUnwatched: ALWAYS,
    start: async (args, { programName }) => (await import("./serve.ts")).startServe(args, programName === "etcd"),
  },
  {
    name: "cluster",
    entries: [
      { name: "up", summary: "run three members on this machine", synonyms: ["cluster", "up"] },
      { name: "invite", summary: "print the command, with a join token, that adds another machine" },
      { name: "help", summary: "show the commands for membership changes and disaster recovery" },
      { name: "status", summary: "show a cluster's members and health", synonyms: ["status", "health", "info"] },
    ],
    isUnwatched: ([second]) => second === "up" || second === "member",
    start: startCluster,
  },
  {
    name: "console",
    summary: "serve a remote cluster's web console on this machine",
    synonyms: ["ui", "dashboard"],
    start: async (args) => (await import("./console.ts")).startConsole(args),
  },
  {
    name: "top",
    summary: "show which clients, methods and prefixes keep the members busy",
    start: startWithSession(async () => (await import("./top.ts")).topCommand),
  },
  {
    name: "ls",
    summary: "list one level of keys",
    synonyms: ["list"],
    start: startWithSession(async () => (await import("./keys/ls.ts")).ls),
  },
  {
    name: "export",
    summary: "print the keys under a prefix as YAML, JSON or .env",
    synonyms: ["dump"],
    start: startWithSession(async () => (await import("./keys/export.ts")).exportCommand),
  },
  {
    name: "import",
    summary: "load such a file under a prefix, after a diff",
    synonyms: ["apply"],
    start: startWithSession(async () => (await import("./keys/import.ts")).importCommand),
  },
  {
    name: "revert",
    summary: "take a prefix back to a past moment",
    synonyms: ["rollback"],
    start: startWithSession(async () => (await import("./keys/revert.ts")).revert),
  },
  {
    name: "history",
    summary: "show when a key was changed, and by whom",
    start: startWithSession(async () => (await import("./keys/history.ts")).history),
  },
  {
    name: "diff",
    summary: "show what has changed under a prefix since some time",
    start: startWithSession(async () => (await import("./keys/diff.ts")).diff),
  },
  {
    name: "undelete",
    summary: "show who deleted keys and when, and put them back",
    start: startWithSession(async () => (await import("./keys/undelete.ts")).undelete),
  },
  {
    name: "space",
    summary: "show which prefixes fill the quota, and free space",
    start: startWithSession(async () => (await import("./space/space.ts")).space),
  },
  {
    name: "backup",
    entries: [{ name: "list", summary: "list the backups that members have taken", synonyms: ["backup"] }],
    start: startWithSession(async () => (await import("./backup/backup.ts")).backup),
  },
  {
    name: "access",
    summary: "keep users, roles and limits in a file; suspend a user",
    synonyms: ["acl", "rbac", "limits"],
    entries: unlisted("suspend", "resume"),
    start: startWithSession(async () => (await import("./access/access.ts")).ACCESS),
  },
  {
    name: "ctl",
    summary: "talk to a cluster: all of etcdctl's commands",
    synonyms: ["etcdctl"],
    entries: unlisted(
      "alarm",
      "auth",
      "check",
      "compaction",
      "downgrade",
      "make-mirror",
      "move-leader",
      "options",
      "role",
      "user",
    ),
    start: (args, context) => startCtl(args, context, guesses()),
  },
  {
    name: "exec",
    summary: "run a command while it holds a lock",
    start: startWithSession(async () => (await import("./exec.ts")).exec),
  },
  {
    name: "utl",
    summary: "work on files: snapshots, hashes, data directories (etcdutl's commands)",
    synonyms: ["etcdutl"],
    entries: [{ name: "snapshot", synonyms: ["restore"] }, ...unlisted("defrag", "hashkv", "migrate")],
    start: startProgram(async () => (await import("./utl/utl.ts")).UTL),
  },
  {
    name: "gateway",
    entries: [
      {
        name: "start",
        summary: "forward TCP connections from one address to the members (etcd's gateway)",
        synonyms: ["gateway", "proxy"],
      },
    ],
    isUnwatched: ALWAYS,
    start: startProgram(async () => (await import("./gateway.ts")).GATEWAY),
  },
  { name: "grpc-proxy", start: async (args) => (await import("./grpc-proxy.ts")).refuseGrpcProxy(args) },
  {
    name: "version",
    summary: "show the version",
    isUnwatched: ALWAYS,
    start: async () => (await import("./version.ts")).printVersion(),
  },
  {
    name: "help",
    synonyms: ["help"],
    isUnwatched: ALWAYS,
    start: async () => (await import("./help.ts")).printUsage(COMMANDS.flatMap(listingsOf), SHORT_COMMANDS),
  },
];

/** The commands of `quorate ctl` that also work without the word `ctl`. */
export const SHORT_COMMANDS: readonly Entry[] = [
  { name: "put", synonyms: ["set", "create"] },
  { name: "get" },
  { name: "del", synonyms: ["delete", "deleteall", "rm", "remove"] },
  { name: "watch" },
  { name: "txn", synonyms: ["transaction"] },
  { name: "lease", synonyms: ["session"] },
  { name: "lock" },
  { name: "elect", synonyms: ["election"] },
  { name: "member", synonyms: ["members"] },
  { name: "endpoint", synonyms: ["endpoints"] },
  { name: "snapshot" },
  { name: "completion" },
];

/** Returns the lines that the help page has for a row. Their names may have two words. */
export function listingsOf({ name, summary, entries = [] }: TopLevelRow): Listed[] {
  const all = [
    { name, summary },
    ...entries.map((entry) => ({ name: `${name} ${entry.name}`, summary: entry.summary })),
  ];
  return all.filter((each): each is Listed => each.summary !== undefined);
}

/** Returns what an unknown first word may have meant. */
export function guesses(): Guess[] {
  const ofRows = COMMANDS.flatMap(({ name, summary, synonyms = [], entries = [] }): Guess[] => [
    [`quorate ${name}`, summary === undefined ? synonyms : [name, ...synonyms]],
    ...entries.map((entry): Guess => [`quorate ${name} ${entry.name}`, entry.synonyms ?? []]),
  ]);
  const ofShortCommands = SHORT_COMMANDS.map(
    ({ name, synonyms = [] }): Guess => [`quorate ${name}`, [name, ...synonyms]],
  );
  return [...ofShortCommands, ...ofRows];
}
