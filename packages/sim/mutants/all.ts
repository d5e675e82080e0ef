/** Lists all known bugs, in the order in which they are tested and reported. */
import { APPLY } from "./applying.ts";
import { DATABASE_FILES } from "./files.ts";
import { LEASES } from "./leases.ts";
import { LIFECYCLE } from "./lifecycle.ts";
import { WAL_BUGS } from "./log.ts";
import { MEMBERS } from "./members.ts";
import type { KnownBug } from "./mutant.ts";
import { OBSERVERS } from "./observers.ts";
import { RAFT } from "./raft.ts";
import { RECOVERY } from "./recovery.ts";
import { RAFT_LIBRARY_BUGS } from "./reports.ts";
import { SNAPSHOTS } from "./snapshots.ts";
import { STORAGE } from "./storage.ts";
import { SUPERVISOR } from "./supervisor.ts";
import { WATCHES } from "./watches.ts";

export const KNOWN_BUGS: readonly KnownBug[] = [
  ...APPLY,
  ...WAL_BUGS,
  ...SNAPSHOTS,
  ...DATABASE_FILES,
  ...STORAGE,
  ...RAFT,
  ...RAFT_LIBRARY_BUGS,
  ...MEMBERS,
  ...RECOVERY,
  ...SUPERVISOR,
  ...LIFECYCLE,
  ...LEASES,
  ...WATCHES,
  ...OBSERVERS,
];
