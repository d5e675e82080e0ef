/** Rejects the commands that cannot work on Windows. main.ts loads this file only on Windows. */
import { NOT_ON_WINDOWS } from "@quorate/platform";
import { COMPLETION_REQUEST } from "./table.ts";

/** The `quorate cluster` commands that start members or write to their data directories. */
const WITH_MEMBERS = ["up", "start", "add", "member", "rescue", "restore"];
/** The `quorate utl` commands that need no data directory. */
const WITHOUT_DIRECTORY = ["status", "version", "completion", "help", "__complete", "__completeNoDesc"];

/** Returns why the command is unsupported on Windows, or null if it may run. */
export function unsupportedOnWindowsReason(command: string | undefined, args: readonly string[]): string | null {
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
