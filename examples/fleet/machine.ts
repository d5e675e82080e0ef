/**
 * The reboot agent on each machine of a fleet. When a new system version is due, it reboots during the maintenance
 * window, as soon as a reboot slot is free. Its arguments are the machine's name and current version:
 *
 *     ETCDCTL_ENDPOINTS=http://db1:2379 node machine.ts web-7 "$(uname -r)"
 */
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "@quorate/client";
import { isOpen } from "./maintenance-window.ts";
import { RebootSlots } from "./reboot-slots.ts";

const LOOK_EVERY_MS = 250;

const [name, system] = process.argv.slice(2) as [string, string];
const store = connect(process.env.ETCDCTL_ENDPOINTS ?? "http://localhost:2379");
// An in-memory replica of all settings, so that polling them puts no load on the store.
const fleet = await store.replica("fleet/");
const places = new RebootSlots(store);

// The machine is up again, so release its reboot slot if it holds one.
await store.put(`fleet/machines/${name}`, system);
await places.leave(name);

while (!(isDue() && isOpen(fleet.get("fleet/window"), new Date()) && (await places.take(name))))
  await sleep(LOOK_EVERY_MS);
reboot();

function isDue(): boolean {
  const wanted = fleet.get("fleet/system");
  return wanted !== undefined && wanted !== system;
}

/** On a real machine: `execFileSync("systemctl", ["reboot"])`. Here the process exits, and the demo restarts it. */
function reboot(): never {
  process.exit();
}
