/** Lists all known bugs, in the order in which they are tested and reported. */
import { APPLYING } from "./applying.ts";
import { FILES } from "./files.ts";
import { LEASES } from "./leases.ts";
import { LIFECYCLE } from "./lifecycle.ts";
import { LOG } from "./log.ts";
import { MEMBERS } from "./members.ts";
import type { KnownFault } from "./mutant.ts";
import { OBSERVERS } from "./observers.ts";
import { RAFT } from "./raft.ts";
import { RECOVERY } from "./recovery.ts";
import { REPORTS } from "./reports.ts";
import { SNAPSHOTS } from "./snapshots.ts";
import { STORAGE } from "./storage.ts";
import { SUPERVISOR } from "./supervisor.ts";
import { WATCHES } from "./watches.ts";

export const KNOWN_FAULTS: readonly KnownFault[] = [
  ...APPLYING,
  ...LOG,
  ...SNAPSHOTS,
  ...FILES,
  ...STORAGE,
  ...RAFT,
  ...REPORTS,
  ...MEMBERS,
  ...RECOVERY,
  ...SUPERVISOR,
  ...LIFECYCLE,
  ...LEASES,
  ...WATCHES,
  ...OBSERVERS,
];
