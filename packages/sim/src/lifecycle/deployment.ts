/**
 * The set of machines in a life-cycle run (a simulation of restores, cloned VMs and similar incidents): the initial
 * machines, and the clones that are added later.
 */
import type { Bootstrap } from "@quorate/member/testing";
import { initialMembersOf } from "../cluster/cluster.ts";
import type { SimNode } from "../cluster/node.ts";
import type { SimRun } from "../engine/simulation-run.ts";
import { Machine } from "./machine.ts";
import { Fleet } from "./machine-fleet.ts";

export class Deployment extends Fleet<Machine> {
  constructor(sim: SimRun) {
    super(sim);
    for (const [name, identity] of initialMembersOf(sim.config.memberCount)) this.addNode(name, identity);
    this.operator.history.begin(this.nodes);
  }

  override addNode(name: string, identity: Bootstrap): SimNode {
    const machine = new Machine(this, name, identity);
    this.add(machine);
    return machine.node;
  }

  /** Adds a machine at a new address, with an empty disk. The caller powers it on. */
  addEmpty(): Machine {
    const [name, identity] = [...initialMembersOf(this.nodes.length + 1)].at(-1)!;
    this.addNode(name, identity);
    return this.all.at(-1)!;
  }

  /** Adds a machine at a new address, with a copy of the original's current disk. The caller powers it on. */
  copyOf(original: Machine): Machine {
    const copy = this.addEmpty();
    this.sim.trace.line(copy.name, () => `GETS A COPY OF THE DISK of ${original.name}`);
    copy.node.state = "off";
    copy.directory.revertTo(original.directory.copy());
    return copy;
  }
}
