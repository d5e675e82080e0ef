/**
 * `quorate ctl`: the commands of `etcdctl`, implemented on Quorate's client. This file is the entry point of a separate
 * bundle (build/build.js).
 */
import { VERSIONS } from "@quorate/membership/versions";
import { runCommand } from "../../command/command-tree.ts";
import { handleCompletionRequest, withSubcommands } from "../../command/completion.ts";
import { completion } from "../../command/completion-scripts.ts";
import { EXIT } from "../../command/errors.ts";
import { type Flag, flagUsages } from "../../command/flags.ts";
import { exactArguments } from "../../command/input-parsing.ts";
import { terminal } from "../../command/terminal.ts";
import { ETCDCTL_FLAGS, GLOBAL_FLAGS } from "../../session/global-flags.ts";
import { ctlFormatter } from "../../session/help-and-errors.ts";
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

/**
 * Runs a `ctl` command, and resolves with the exit code that etcdctl would return. `path` is the command prefix that
 * the user typed.
 */
export function ctl(args: readonly string[], path: string, io: CommandIo): Promise<number> {
  const globalFlags = path === "etcdctl" ? ETCDCTL_FLAGS : GLOBAL_FLAGS;
  const sections = SECTIONS.map(({ title, commands }) => ({
    title,
    commands: commands.map((each) => inSession(each, io)),
  }));
  sections.at(-1)!.commands.push(completion(path), inSession(options(globalFlags), io));
  const root = {
    name: "ctl",
    summary: "A simple command line client for etcd3.",
    commands: sections.flatMap(({ commands }) => commands),
  };
  const output = outputOf(io);
  const forShell = { ...output, stdout: (text: string) => output.stdout(text.replaceAll("quorate ctl", path)) };
  const asked = path === "quorate" ? withSubcommands(root) : root;
  if (handleCompletionRequest(asked, globalFlags, args, forShell)) return Promise.resolve(EXIT.ok);
  const formatter = ctlFormatter(sections, path, globalFlags, io.showsHints);
  return runCommand({ root, path, globalFlags, formatter }, args, output);
}

/**
 * Runs a `ctl` command on the process's terminal, and resolves with the exit code. `args` must be the last arguments of
 * the process, and `path` is the words before them.
 */
export function startCtl(
  args: readonly string[],
  path: string,
  more: Pick<
    CommandIo,
    | "certificatesFor"
    | "compactedAdvice"
    | "localClusterFlags"
    | "memberAtLoopback"
    | "memory"
    | "rangeOfSnapshot"
    | "printYaml"
  > = {},
): Promise<number> {
  // When invoked as etcdctl, the output matches etcdctl's exactly, even in a terminal.
  return ctl(exactArguments(args), path, Object.assign(terminal({ isExact: path === "etcdctl" }), more));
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
