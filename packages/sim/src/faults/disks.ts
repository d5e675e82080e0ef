/** Faults of disks: they are slow, their syncs fail, and processes end between two calls of them. */
import { systemError } from "@quorate/wal/testing";
import { changesDatabase } from "../cluster/database-calls.ts";
import { ProcessEnded } from "../cluster/process.ts";
import type { Fault } from "./fault.ts";

export const DISK_FAULTS: readonly Fault[] = [
  {
    name: "cutShort",
    themes: ["storage"],
    strike({ cluster, victim, dice, lastsMs, undoLater }) {
      const { world, supervisor } = cluster;
      let left = dice.below(20);
      // Most can be lost just before a sync, and a commit is decided by that of the manifest.
      const awaited = dice.pick([/./, /^sync /, /^sync .*manifest$/]);
      victim.calls.fault = (call, path) => {
        if (!changesDatabase(call, path) || left-- > 0 || !awaited.test(`${call} ${path}`)) return null;
        world.trace.line(victim.name, () => `does not get to ${call} ${path}`);
        supervisor.end(victim, dice.oneIn(3) ? "kill" : "crash", lastsMs);
        victim.calls.fault = () => new ProcessEnded();
        world.time.after(0, () => {
          victim.calls.fault = null;
        });
        return new ProcessEnded();
      };
      undoLater(() => {
        victim.calls.fault = null;
      }, 10_000);
    },
  },
  {
    name: "slowDisk",
    themes: ["elections", "members", "storage"],
    strike({ cluster, victim, dice, undoLater }) {
      const { machine } = cluster.world.scenario;
      const factor = 10 + dice.below(190);
      cluster.world.trace.line(victim.name, () => `DISK ${factor} TIMES SLOWER`);
      Object.assign(victim.pace, { diskMs: machine.diskMs * factor, storageMs: machine.storageMs * factor });
      undoLater(() => Object.assign(victim.pace, { diskMs: machine.diskMs, storageMs: machine.storageMs }));
    },
  },
  {
    name: "failedSync",
    themes: ["storage"],
    strike({ cluster, victim, dice, undoLater }) {
      cluster.world.trace.line(victim.name, () => "DISK FAILS");
      cluster.supervisor.excuse(victim, () => true);
      // The log is written far more often, and would nearly always be first.
      let databaseSyncsLeft = dice.oneIn(2) ? 0 : 1 + dice.below(4);
      victim.calls.fault = (call, path) => {
        if (call === "sync" && changesDatabase(call, path)) databaseSyncsLeft--;
        const fails = databaseSyncsLeft <= 0 && (call === "writeDurably" || call === "sync");
        return fails ? systemError("EIO", call, path) : null;
      };
      undoLater(() => {
        victim.calls.fault = null;
      }, 10_000);
    },
  },
];
