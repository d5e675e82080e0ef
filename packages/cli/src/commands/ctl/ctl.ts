/**
 * `quorate ctl`: the commands of `etcdctl`, implemented on Quorate's client. This file is the entry point of a separate
 * bundle (build/build.js).
 */

import { VERSIONS } from "@quorate/membership/versions";
import type { CommandGroup, Listed } from "../../command/command.ts";
import { completion } from "../../command/completion-scripts.ts";
import type { Flag } from "../../command/flags.ts";
import { flagUsages } from "../../command/go-dialect.ts";
import { exactArguments } from "../../command/input-parsing.ts";
import { runProgram } from "../../command/run.ts";
import type { Guess } from "../../command/suggestions.ts";
import { terminal } from "../../command/terminal.ts";
import { ctlDialect } from "../../session/ctl-dialect.ts";
import { ETCDCTL_FLAGS, GLOBAL_FLAGS } from "../../session/global-flags.ts";
import { type CommandIo, outputOf } from "../../session/session.ts";
import { type CtlCommand, type CtlGroup, inSession } from "../../session/session-command.ts";
import { auth, role, user } from "./auth.ts";
import { CHECK } from "./check.ts";
import { endpoint } from "./endpoint.ts";
import { compaction, del, get, put } from "./key-value.ts";
import { lease } from "./lease.ts";
import { elect, lock } from "./lock-and-elect.ts";
import { alarm, DOWNGRADE, defrag, moveLeader } from "./maintenance.ts";
import { makeMirror } from "./make-mirror.ts";
import { member } from "./member.ts";
import { snapshot } from "./snapshot.ts";
import { txn } from "./txn.ts";
import { watch } from "./watch.ts";

/** `quorate ctl version`. It prints etcdctl's text, because scripts match on it. */
const version: CtlCommand = {
  name: "version",
  summary: "Prints the version of etcdctl",
  async run({ io }) {
    const api = VERSIONS.cluster.split(".").slice(0, 2).join(".");
    io.out(Buffer.from(`etcdctl version: ${VERSIONS.etcd}\nAPI version: ${api}\n`));
  },
};

const SECTIONS: readonly { readonly title: string; readonly commands: readonly (CtlCommand | CtlGroup)[] }[] = [
  { title: "Key-value commands", commands: [compaction, del, get, lease, put, txn, watch] },
  {
    title: "Cluster maintenance commands",
    commands: [alarm, defrag, DOWNGRADE, endpoint, member, moveLeader, snapshot],
  },
  { title: "Concurrency commands", commands: [elect, lock] },
  { title: "Authentication commands", commands: [auth, role, user] },
  { title: "Utility commands", commands: [CHECK, makeMirror, version] },
];

interface CtlOptions {
  /** The words that the user has typed before the arguments, such as "quorate ctl". */
  readonly path: string;
  /** The commands outside `ctl` that a hint may suggest. */
  readonly guesses?: readonly Guess[];
  /** For completing the first word of `quorate`: its own commands, and those of `ctl` that work there. */
  readonly topLevel?: { readonly rows: readonly Listed[]; readonly shortCommands: readonly string[] };
  /** True for a command that was typed without `ctl`, such as `quorate get`. Default: false. */
  readonly isShortCommand?: boolean | undefined;
  /** Overrides parts of the process's terminal. */
  readonly io?: Partial<CommandIo>;
}

/** Runs a `ctl` command, and resolves with the exit code that etcdctl would return. `args` are the last of the process. */
export function startCtl(args: readonly string[], given: CtlOptions): Promise<number> {
  const { path, guesses, topLevel, isShortCommand, io: more } = given;
  // When invoked as etcdctl, the output matches etcdctl's exactly, even in a terminal.
  const isEtcdctl = path === "etcdctl";
  const io: CommandIo = Object.assign(terminal({ isExact: isEtcdctl }), more);
  const globalFlags = isEtcdctl ? ETCDCTL_FLAGS : GLOBAL_FLAGS;

  const sections = SECTIONS.map(({ title, commands }) => ({
    title,
    commands: commands.map((each) => inSession(each, io)),
  }));
  sections.at(-1)!.commands.push(completion(path), inSession(options(globalFlags), io));
  const all = sections.flatMap(({ commands }) => commands);
  const commands = topLevel === undefined ? all : atTopLevel(all, topLevel);
  const root = { name: "ctl", summary: "A simple command line client for etcd3.", commands };

  const { showsHints } = io;
  const namesDeniedKeys = showsHints || isShortCommand === true;
  const dialect = ctlDialect({ program: path, globalFlags, showsHints, namesDeniedKeys, sections, guesses });
  const { stdout, stderr } = outputOf(io);
  // The texts of the commands are written with "quorate ctl".
  const output = { stdout: (text: string) => stdout(text.replaceAll("quorate ctl", path)), stderr };
  return runProgram({ root, path, globalFlags, dialect }, exactArguments(args), output);
}

function atTopLevel(
  ofCtl: CommandGroup["commands"],
  { rows, shortCommands }: NonNullable<CtlOptions["topLevel"]>,
): CommandGroup["commands"] {
  return [...rows.map((row) => ({ ...row, run() {} })), ...ofCtl.filter(({ name }) => shortCommands.includes(name))];
}

function options(globalFlags: readonly Flag[]): CtlCommand {
  return {
    name: "options",
    summary: "Show the global command-line flags",
    async run({ io }) {
      const text = `The following options can be passed to any command:\n\n${flagUsages(globalFlags)}`;
      io.out(Buffer.from(text));
    },
  };
}
