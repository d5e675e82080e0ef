/** A fleet with the machines that a life-cycle world begins with. */
import { foundersOf } from "../cluster/cluster.ts";
import type { World } from "../world/world.ts";
import { Fleet } from "./fleet.ts";
import { Machine } from "./machine.ts";

export class Deployment extends Fleet<Machine> {
  constructor(world: World) {
    super(world);
    for (const [name, identity] of foundersOf(world.scenario.memberCount)) this.add(new Machine(this, name, identity));
  }
}
