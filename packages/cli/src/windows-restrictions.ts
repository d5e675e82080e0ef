/** The commands that cannot work on Windows. main.ts loads this file only there. */
import { NOT_ON_WINDOWS } from "@quorate/platform";
import { COMPLETION_REQUEST } from "./subcommands.ts";

/** Commands of `quorate cluster` that start members, or write their data directories. */
const WITH_MEMBERS = ["up", "start", "add", "member", "rescue", "restore"];
/** Words of `quorate utl` that need no data directory. */
const WITHOUT_DIRECTORY = ["status", "version", "completion", "help", "__complete", "__completeNoDesc"];

/** Why the command is refused, or null if it may run. */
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
