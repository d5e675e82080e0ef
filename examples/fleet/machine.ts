/**
 * The agent on each machine of a fleet. It reboots its machine when another system is due: in the maintenance window, and while
 * few enough machines are down. It is told which system its machine runs:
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
// A copy of all settings in this process: looking at them costs the store nothing.
const fleet = await store.replica("fleet/");
const places = new RebootSlots(store);

// This program runs, so the machine is up: if it was down, others may take its place.
await store.put(`fleet/machines/${name}`, system);
await places.leave(name);

while (!(isDue() && isOpen(fleet.get("fleet/window"), new Date()) && (await places.take(name))))
  await sleep(LOOK_EVERY_MS);
reboot();

function isDue(): boolean {
  const wanted = fleet.get("fleet/system");
  return wanted !== undefined && wanted !== system;
}

/** On a real machine: `execFileSync("systemctl", ["reboot"])`. Here the process ends, and the show starts it again. */
function reboot(): never {
  process.exit();
}
