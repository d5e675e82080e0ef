/** Faults of processes and machines: they lose power, are killed, stopped or paused, and their clocks are set. */
import type { Fault } from "./fault.ts";

const DAY_MS = 86_400_000;

export const PROCESS_FAULTS: readonly Fault[] = [
  {
    name: "crash",
    themes: ["elections", "members", "storage", "leases", "recovery"],
    strike: ({ cluster, victim, lastsMs }) => cluster.serviceManager.end(victim, "crash", lastsMs),
  },
  {
    name: "kill",
    themes: ["elections", "storage"],
    strike: ({ cluster, victim, lastsMs }) => cluster.serviceManager.end(victim, "kill", lastsMs),
  },
  {
    name: "stop",
    themes: ["members", "storage"],
    strike: ({ cluster, victim, lastsMs }) => cluster.serviceManager.stop(victim, lastsMs),
  },
  {
    name: "blackout",
    themes: ["storage"],
    strike({ cluster, dice, lastsMs }) {
      for (const node of [...cluster.live(), ...cluster.liveObservers()])
        cluster.serviceManager.end(node, "crash", dice.between(0, lastsMs));
    },
  },
  {
    name: "pause",
    themes: ["elections", "reads", "members", "leases"],
    strike({ cluster, victim, dice, lastsMs, undoLater }) {
      const { process } = victim;
      if (process.isSuspended) return false;
      const forMs = dice.oneIn(20) ? 10 * lastsMs : lastsMs;
      // The monotonic clock of a virtual machine stands still with it, so only the wall clock shows that it was away.
      const stopsClock = dice.oneIn(4);
      cluster.world.trace.line(
        victim.name,
        () => `PAUSES for ${forMs.toFixed(0)} ms${stopsClock ? ", with its clock" : ""}`,
      );
      process.suspend(stopsClock);
      undoLater(() => process.resume(), forMs);
      return true;
    },
  },
  {
    name: "clockJump",
    themes: ["leases"],
    strike({ cluster, victim, dice }) {
      // A member cannot notice a pause if one of its clocks stands still and the other is set back by as much.
      if (victim.process.isSuspended) return false;
      const byMs = dice.between(-1, 1) * dice.pick([1000, 60_000, 400 * DAY_MS]);
      cluster.world.trace.line(victim.name, () => `WALL CLOCK JUMPS by ${(byMs / 1000).toFixed(1)} s`);
      victim.clock.wallAheadMs += byMs;
      return true;
    },
  },
];
