/** Builds the commands that take an applied plan back, or finish it. */
import { shellWordOf } from "@quorate/key-files/shell-word";
import type { FlagValues } from "../command/flags.ts";
import { connectionFlags, ownCommand, shellQuote } from "../connection/suggested-commands.ts";

/** These may have been set for one command only, and without them the revision would be another cluster's. */
const CLUSTER_VARIABLES = [
  "ETCDCTL_ENDPOINTS",
  "QUORATE_CLIENT_FILE",
  "ETCD_DATA_DIR",
  "ETCDCTL_CACERT",
  "ETCDCTL_CERT",
  "ETCDCTL_KEY",
];

export interface PrefixCommand {
  readonly name: "revert" | "undelete";
  readonly prefix: Uint8Array;
  /** They are quoted for the shell. */
  readonly flags: readonly string[];
}

/** `typed` are the flags without the environment's. The result has no secret. */
export function undoCommand(
  prefix: Uint8Array,
  revision: number,
  typed: FlagValues,
  environment: NodeJS.ProcessEnv,
): string {
  return commandLineOf({ name: "revert", prefix, flags: [`--to ${revision}`] }, typed, environment);
}

/** Like {@link undoCommand}, for any command on a prefix of the same cluster. */
export function commandLineOf(command: PrefixCommand, typed: FlagValues, environment: NodeJS.ProcessEnv): string {
  const { name, prefix } = command;
  const flags = [...command.flags, ...connectionFlags(typed, null)];
  const operand = prefix.length === 0 ? "--all-keys" : shellWordOf(prefix, shellQuote);

  const looksLikeFlag = prefix[0] === "-".charCodeAt(0);
  const words = looksLikeFlag ? [...flags, "--", operand] : [operand, ...flags];
  return [...assignmentsOf(environment), ownCommand(), name, ...words].join(" ");
}

/** Returns the longest prefix of all these keys that ends in a slash. It is empty if they share none. */
export function commonLevel(rows: Iterable<{ readonly key: Uint8Array }>): Uint8Array {
  let common: Uint8Array | null = null;
  for (const { key } of rows) {
    common ??= Buffer.from(key);
    const difference: number = common.findIndex((byte, at) => byte !== key[at]);
    if (difference >= 0) common = common.subarray(0, difference);
  }
  return common?.subarray(0, common.lastIndexOf("/".charCodeAt(0)) + 1) ?? new Uint8Array(0);
}

/** Returns the lines with which a command ends after it has written. */
export function undoLines(command: string): string[] {
  return ["To take it back, with any later change under the prefix:", `  ${command}`];
}

function assignmentsOf(environment: NodeJS.ProcessEnv): string[] {
  return CLUSTER_VARIABLES.flatMap((name) => {
    const value = environment[name];
    if (!value) return [];

    // A variable may hold a client file's text, with its private key.
    const isPem = value.includes("-----BEGIN");
    return isPem ? `${name}="\${${name}:?}"` : `${name}=${shellQuote(value)}`;
  });
}
