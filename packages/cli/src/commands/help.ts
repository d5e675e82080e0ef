/** `quorate help` */
import { tableLines } from "@quorate/platform/table";
import type { Listed } from "../command/command.ts";
import { writeOut } from "../command/output.ts";

export function printUsage(listed: readonly Listed[], shortCommands: readonly Pick<Listed, "name">[]): number {
  const lines = tableLines(
    listed.map(({ name, summary }) => [name, summary]),
    { widths: [16], left: "  quorate " },
  );
  writeOut(`Quorate is a strongly consistent, replicated key-value store that speaks the API of etcd.

${lines.join("\n")}

These work without the word ctl:
  ${shortCommands.map(({ name }) => name).join(", ")}

Each command has more details under --help. Start with:  quorate serve
`);
  return 0;
}
