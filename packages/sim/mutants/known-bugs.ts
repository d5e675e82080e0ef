/** Lists all known bugs, in the order in which they are tested and reported. */
import { APPLY } from "./apply-bugs.ts";
import { BACKUP_BUGS } from "./backup-bugs.ts";
import { DATABASE_FILES } from "./database-file-bugs.ts";
import { FITNESS_BUGS } from "./fitness-bugs.ts";
import { LEASES } from "./lease-and-auth-bugs.ts";
import { LIFECYCLE } from "./lifecycle-bugs.ts";
import { MEMBERS } from "./membership-bugs.ts";
import type { KnownBug } from "./mutant.ts";
import { OBSERVERS } from "./observer-bugs.ts";
import { PKI_BUGS } from "./pki-bugs.ts";
import { RAFT } from "./raft-bugs.ts";
import { RAFT_LIBRARY_BUGS } from "./raft-library-bugs.ts";
import { RECOVERY } from "./recovery-bugs.ts";
import { SNAPSHOTS } from "./snapshot-bugs.ts";
import { STORAGE } from "./storage-bugs.ts";
import { SUPERVISOR } from "./supervisor-bugs.ts";
import { WAL_BUGS } from "./wal-bugs.ts";
import { WATCHES } from "./watch-bugs.ts";
import { WITNESS_BUGS } from "./witness-bugs.ts";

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
  ...PKI_BUGS,
  ...WITNESS_BUGS,
  ...BACKUP_BUGS,
  ...FITNESS_BUGS,
];
