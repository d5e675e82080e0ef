/** Rejects the commands that cannot work on Windows. dispatch.ts loads this file only on Windows. */
import { NOT_ON_WINDOWS } from "@quorate/platform";
import { COMPLETION_REQUEST } from "../command/command.ts";
import { printWarning } from "../command/lines.ts";

/** The `quorate cluster` commands that start members or write to their data directories. */
const WITH_MEMBERS = ["up", "start", "add", "member", "rescue", "restore"];
/** The `quorate utl` commands that need no data directory. */
const WITHOUT_DIRECTORY = ["status", "version", "completion", "help", "__complete", "__completeNoDesc"];

/** Says why the command is unsupported on Windows, and returns true; returns false if it may run. */
export function refusesOnWindows(command: string, args: readonly string[]): boolean {
  const reason = unsupportedReason(command, args);
  if (reason !== null) printWarning(`quorate: ${reason}`);
  return reason !== null;
}

function unsupportedReason(command: string, args: readonly string[]): string | null {
  if (args[0] === COMPLETION_REQUEST || args.some((word) => /^--?(h|help)$/.test(word))) return null;
  switch (command) {
    case "serve":
      return args.some((word) => /^--?(version|print-config)$/.test(word)) ? null : NOT_ON_WINDOWS;
    case "cluster":
      return WITH_MEMBERS.includes(args[0] ?? "") ? NOT_ON_WINDOWS : null;
    case "utl": {
      const isHarmless = args.length === 0 || args.some((word) => WITHOUT_DIRECTORY.includes(word));
      return isHarmless ? null : `this command works on a member's data directory, and ${NOT_ON_WINDOWS}`;
    }
    default:
      return null;
  }
}
