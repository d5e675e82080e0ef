/**
 * The clients that write keys during simulated incidents such as restores and cloned VMs. Each write creates a unique
 * key, so any copy of the data shows which writes it contains.
 */
import { PutRequest } from "@quorate/api/messages";
import type { Deployment } from "./deployment.ts";
import type { Machine } from "./machine.ts";
import type { MemberServer } from "./member-server.ts";

export interface AcknowledgedWrite {
  readonly key: string;
  readonly machine: Machine;
  /** The server that acknowledged the write. */
  readonly server: MemberServer;
  /** The value of {@link MemberServer.cluster} when the client sent the write. */
  readonly cluster: string;
  /** The time at which the client sent the write. */
  readonly sentMs: number;
}

const DEADLINE_TIMEOUTS = 3;

export class Writers {
  /** All acknowledged writes, in response order. */
  readonly acknowledged: AcknowledgedWrite[] = [];
  readonly onAcknowledged: ((write: AcknowledgedWrite) => void)[] = [];
  /** True while the clients send background writes. */
  isBusy = false;
  readonly #deployment: Deployment;
  #count = 0;

  constructor(deployment: Deployment) {
    const { sim, outside } = deployment;
    const timing = sim.prngs.get("timing of writers");
    const meanMs = sim.prngs.parameter("writes every", [0.5, 2, 4]) * sim.config.heartbeatMs;
    this.#deployment = deployment;
    const tick = (): void => {
      const machine = (this.isBusy ? sim.step("writers") : null)?.pick(deployment.all);
      if (machine !== undefined) deployment.watch(this.write(machine));
      if (sim.phase === "faults") sim.time.after(timing.between(0, 2 * meanMs), tick);
    };
    outside.nextTurn(tick);
  }

  /** Writes a key, by default a new one. Resolves with whether the write was acknowledged. */
  async write(machine: Machine, key = `w${++this.#count}`): Promise<boolean> {
    const { sim, calls } = this.#deployment;
    const { serving: server, node } = machine;
    if (server === null || machine.isForeign) return false;
    const sentMs = sim.time.nowMs;
    const { cluster } = server;
    const request = { key: Buffer.from(key), value: Buffer.from(key) };
    const isAcknowledged = await new Promise<boolean>((resolve) => {
      calls.call(
        node,
        "/etcdserverpb.KV/Put",
        PutRequest,
        request,
        DEADLINE_TIMEOUTS * sim.config.electionMs,
        ({ bytes }) => {
          sim.time.wantMicrotasks();
          resolve(bytes !== null);
        },
      );
    });
    if (!isAcknowledged) return false;
    const write = { key, machine, server, cluster, sentMs };
    sim.trace.detail(machine.name, () => `acknowledges ${key} in ${cluster}`);
    sim.count("lifecycleWrites");
    this.acknowledged.push(write);
    for (const listener of this.onAcknowledged) listener(write);
    return true;
  }

  /** Retries a write on these machines in turn, and resolves with the machine that acknowledges it. */
  async writeUntilAcknowledged(machines: readonly Machine[], key?: string): Promise<Machine> {
    const deployment = this.#deployment;
    let found: Machine | null = null;
    let isWriting = false;
    let attempt = 0;
    await deployment.until("a cluster with a quorum accepts writes", () => {
      if (found !== null || isWriting) return found !== null;
      const machine = machines[attempt++ % machines.length]!;
      isWriting = true;
      const ended = (isAcknowledged: boolean): void => {
        isWriting = false;
        if (isAcknowledged) found = machine;
      };
      deployment.watch(this.write(machine, key).then(ended));
      return false;
    });
    return found!;
  }
}
