/** Process and machine faults: power failures, kills, graceful stops, pauses and wall clock jumps. */
import type { SimNode } from "../cluster/node.ts";
import type { Fault, FaultContext } from "./fault.ts";

const DAY_MS = 86_400_000;

export const PROCESS_FAULTS: readonly Fault[] = [
  {
    name: "crash",
    profiles: ["elections", "members", "storage", "leases", "recovery"],
    inject: ({ cluster, victim, lastsMs }) => cluster.serviceManager.end(victim, "crash", lastsMs),
  },
  {
    name: "kill",
    profiles: ["elections", "storage"],
    inject: ({ cluster, victim, lastsMs }) => cluster.serviceManager.end(victim, "kill", lastsMs),
  },
  {
    name: "stop",
    profiles: ["members", "storage"],
    inject: ({ cluster, victim, lastsMs }) => cluster.serviceManager.stop(victim, lastsMs),
  },
  {
    name: "blackout",
    profiles: ["storage"],
    inject({ cluster, rng, lastsMs }) {
      for (const node of [...cluster.live(), ...cluster.liveObservers()])
        cluster.serviceManager.end(node, "crash", rng.between(0, lastsMs));
    },
  },
  {
    name: "pause",
    profiles: ["elections", "reads", "members", "leases"],
    inject(context) {
      const { victim, rng, lastsMs } = context;
      if (victim.process.isSuspended) return false;
      const forMs = rng.oneIn(20) ? 10 * lastsMs : lastsMs;
      // A paused virtual machine's monotonic clock stops too, so only the wall clock reveals the pause.
      pauseFor(context, victim, forMs, rng.oneIn(4));
      return true;
    },
  },
  {
    name: "clockJump",
    profiles: ["leases"],
    inject({ cluster, victim, rng }) {
      // Skip paused members. A pause can stop the member's monotonic clock. If the wall clock were also set back by the
      // length of the pause, the member could not notice that it was paused.
      if (victim.process.isSuspended) return false;
      const byMs = rng.between(-1, 1) * rng.pick([1000, 60_000, 400 * DAY_MS]);
      cluster.sim.trace.line(victim.name, () => `WALL CLOCK JUMPS by ${(byMs / 1000).toFixed(1)} s`);
      victim.clock.wallAheadMs += byMs;
      return true;
    },
  },
];

export function pauseFor(context: FaultContext, { name, process }: SimNode, forMs: number, stopsClock: boolean): void {
  context.cluster.sim.trace.line(
    name,
    () => `PAUSES for ${forMs.toFixed(0)} ms${stopsClock ? ", with its clock" : ""}`,
  );
  process.suspend(stopsClock);
  context.undoLater(() => process.resume(), forMs);
}
