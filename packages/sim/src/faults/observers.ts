/** What strikes observers: those faults of members that need no vote and no place in the list, and two of their own. */
import { DISK_FAULTS } from "./disks.ts";
import type { Fault } from "./fault.ts";
import { NETWORK_FAULTS } from "./links.ts";
import { PROCESS_FAULTS } from "./processes.ts";

const SHARED = `crash kill stop pause clockJump split isolate oneWay blackHole flapping stall slowLink
  slowDisk hungDisk hungDatabase failedSync fullDisk noRoomForCopy cutShort killThenCrash`.split(/\s+/);

export const OBSERVER_FAULTS: readonly Fault[] = [
  ...[...PROCESS_FAULTS, ...NETWORK_FAULTS, ...DISK_FAULTS].filter(({ name }) => SHARED.includes(name)),
  {
    name: "brokenLines",
    themes: [],
    strike({ cluster, victim, dice }) {
      for (const member of cluster.live().filter(() => !dice.oneIn(3))) {
        cluster.world.trace.line(victim.name, () => `LOSES ITS LINE to ${member.name}`);
        cluster.lines.cut(victim, member);
      }
    },
  },
  {
    // The operator starts another with an empty disk (operator/observers.ts).
    name: "wipe",
    themes: [],
    strike({ cluster, victim }) {
      cluster.world.trace.line(victim.name, () => "IS WIPED");
      victim.retire();
    },
  },
];
