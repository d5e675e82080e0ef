/** Suggests the `quorate` command for work on a prefix that the console cannot do itself. */

import { type ClusterReport, shellQuote } from "@quorate/health";
import { shellWordOf } from "@quorate/key-files/shell-word";
import { Command, ownCommand, userOfCommands } from "../components/command.tsx";
import { useLoaded, useSession } from "../page-hooks.ts";

interface PrefixCommandProps {
  readonly name: "export" | "undelete";
  /** Empty for all keys. */
  readonly prefix: Uint8Array;
  /** Flags with their values, such as "--revision 17". */
  readonly flags: readonly string[];
}

export function PrefixCommand({ name, prefix, flags }: PrefixCommandProps) {
  const user = userOfCommands(useSession());
  const { value: report } = useLoaded((member, signal) => member.read<ClusterReport>("cluster.json", signal));
  const commandOf = (words: readonly string[]): string => ownCommand(report?.members ?? [], words.join(" "), user);

  const operand = prefix.length === 0 ? "--all-keys" : shellWordOf(prefix, shellQuote);
  const looksLikeFlag = prefix[0] === "-".charCodeAt(0);
  const text = looksLikeFlag ? `${commandOf([name, ...flags])} -- ${operand}` : commandOf([name, operand, ...flags]);
  return <Command text={text} />;
}
