/**
 * The fleet demo: ten simulated machines. Each is a process that exits to reboot, and this program restarts it. One of
 * them fails to come back.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { Replica } from "@quorate/client";
import type { Stage } from "../stage.ts";

const MACHINES = Array.from({ length: 10 }, (_, index) => `m${index + 1}`);
const BROKEN = "m3";
const PROGRAM = `${import.meta.dirname}/machine.ts`;
const REBOOT_MS = 300;

export async function show(stage: Stage): Promise<void> {
  const { signal } = stage;
  const store = await stage.openStore();
  await store.putAll({ "fleet/system": "6.1", "fleet/down": '{"places":2,"down":[]}' });
  const fleet = await store.replica("fleet/", { signal });
  let isRepaired = false;
  const powerOn = (machine: string): void => {
    stage.start(machine, PROGRAM, [machine, fleet.get("fleet/system")!]).once("exit", async (code) => {
      await sleep(REBOOT_MS);
      if (code === 0 && !signal.aborted && (machine !== BROKEN || isRepaired)) powerOn(machine);
    });
  };

  stage.say("Ten machines start with system 6.1.");
  for (const machine of MACHINES) powerOn(machine);
  for await (const _ of fleet.changes()) if (count(fleet, "6.1") === MACHINES.length) break;

  const windows = `${timeIn(1)}-${timeIn(4)}, ${timeIn(6)}-${timeIn(3600)}`;
  stage.say(`System 6.2 is due. Two machines may be down at once, at ${windows}.`);
  stage.say("");
  stage.say(`          ${MACHINES.map((machine) => machine.padEnd(4)).join(" ")}`);
  await store.putAll({ "fleet/window": windows, "fleet/system": "6.2" });
  let last = "";
  for await (const _ of fleet.changes()) {
    const row = MACHINES.map((machine) => stateOf(fleet, machine).padEnd(4)).join(" ");
    if (row !== last) stage.say(`${timeIn(0)}  ${row}`);
    last = row;
    if (count(fleet, "6.2") === MACHINES.length) break;
    if (count(fleet, "6.2") === MACHINES.length - 1 && stateOf(fleet, BROKEN) === "down" && !isRepaired) {
      stage.say(`${BROKEN} has not come back, and has kept its reboot slot. An operator repairs it.`);
      isRepaired = true;
      powerOn(BROKEN);
    }
  }
  stage.say("All machines run system 6.2.");
}

function stateOf(fleet: Replica<string>, machine: string): string {
  const { down } = JSON.parse(fleet.get("fleet/down")!) as { down: string[] };
  return down.includes(machine) ? "down" : (fleet.get(`fleet/machines/${machine}`) ?? "");
}

function count(fleet: Replica<string>, state: string): number {
  return MACHINES.filter((machine) => stateOf(fleet, machine) === state).length;
}

/** Returns the local time `seconds` from now, as `HH:MM:SS`. */
function timeIn(seconds: number): string {
  return new Date(Date.now() + seconds * 1000).toTimeString().slice(0, 8);
}
