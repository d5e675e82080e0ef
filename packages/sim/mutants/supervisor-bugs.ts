/**
 * Mutants that inject wrong transitions into the supervisor's state machine, which decides what happens to a data
 * directory.
 */
import type { KnownBug } from "./mutant.ts";

const STATE_MACHINE = "lifecycle/src/supervisor/state-machine.ts";

export const SUPERVISOR: readonly KnownBug[] = [
  {
    id: "supervisor-skips-repair",
    fault: "A member whose corrupt database cannot be opened exits instead of repairing it.",
    losesData: false,
    edits: [{ file: STATE_MACHINE, find: 'isDatabaseCorruption(error) && state.remedy === "none"', put: "false" }],
  },
  {
    id: "supervisor-forgets-fencing",
    fault: "A member that a new cluster has superseded exits without a marker file, and runs again at its next start.",
    losesData: true,
    edits: [{ file: STATE_MACHINE, find: "take(state, mark, ...rejoin,", put: "take(state, CLOSE, ...rejoin," }],
  },
  {
    id: "unreadable-directory-opened",
    fault: "After a failed listing of its directory, a member starts although a repair has half replaced its database.",
    losesData: false,
    found: "2662:10s",
    edits: [{ file: STATE_MACHINE, find: "!isPathError(directory.error)", put: "false" }],
  },
];
