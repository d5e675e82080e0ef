/**
 * The clients of a life-cycle run's main stage. They create keys, overwrite and delete them, run the transactions of an
 * ordinary run, and grant, use and revoke leases. Nobody renews a lease, so the short ones expire.
 */
import { type KeySpace, KvOperationGenerator } from "../clients/kv-operation-generator.ts";
import { callOf } from "../clients/kv-request-codec.ts";
import { rpcOf } from "../clients/rpc-calls.ts";
import type { Prng } from "../engine/prng.ts";
import type { KvOperation, KvResponse } from "../oracles/kv-model.ts";
import { Ledger } from "../oracles/revision-ledger.ts";
import { keysOf } from "../recovery/snapshot-file.ts";
import type { Deployment } from "./deployment.ts";
import { changesOf, type KeyChange } from "./key-changes.ts";
import type { Machine } from "./machine.ts";
import type { MemberServer } from "./member-server.ts";

/** An acknowledged call that has changed keys. */
export interface AcknowledgedWrite {
  readonly changes: readonly KeyChange[];
  readonly machine: Machine;
  readonly server: MemberServer;
  /** The value of {@link MemberServer.cluster} when the client sent the write. */
  readonly cluster: string;
  readonly sentMs: number;
}

const DEADLINE_TIMEOUTS = 3;
/** No run lasts this long. */
const LONG_TTL_SECONDS = 24 * 60 * 60;

export class Writers {
  readonly onAcknowledged: ((write: AcknowledgedWrite) => void)[] = [];
  /** The leases that cannot expire during the run, and that no client has tried to revoke. */
  readonly heldLeases: Set<bigint> = new Set();
  readonly shortLeases: Set<bigint> = new Set();
  /** True while the clients send background writes. */
  isBusy = false;
  readonly #deployment: Deployment;
  readonly #space: KeySpace;
  readonly #leases: bigint[] = [];
  #count = 0;

  constructor(deployment: Deployment) {
    const { sim, outside } = deployment;
    const timing = sim.prngs.get("timing of writers");
    const meanMs = sim.prngs.parameter("writes every", [0.5, 2, 4]) * sim.config.heartbeatMs;
    const keysPerGroup = sim.prngs.parameter("shared keys", [2, 10]);
    this.#deployment = deployment;
    this.#space = { groups: ["a", "b", "c"], keysPerGroup, valueBytes: 0, bulkOneIn: 0 };
    const tick = (): void => {
      const rng = this.isBusy ? sim.step("writers") : null;
      if (rng !== null) deployment.watch(this.#writeAny(rng.pick(deployment.all), rng));
      if (sim.phase === "faults") sim.time.after(timing.between(0, 2 * meanMs), tick);
    };
    outside.nextTurn(tick);
  }

  /** Retries a write, by default of a new key, on these machines in turn. Resolves with the one that acknowledges it. */
  async writeUntilAcknowledged(machines: readonly Machine[], operation?: KvOperation): Promise<Machine> {
    let [found, isWriting, attempt] = [null as Machine | null, false, 0];
    await this.#deployment.until("a cluster with a quorum accepts writes", () => {
      if (found !== null || isWriting) return found !== null;
      const machine = machines[attempt++ % machines.length]!;
      isWriting = true;
      const ended = (isAcknowledged: boolean): void => {
        [found, isWriting] = [isAcknowledged ? machine : null, false];
      };
      this.#deployment.watch(this.#write(machine, operation).then(ended));
      return false;
    });
    return found!;
  }

  #writeAny(machine: Machine, rng: Prng): Promise<boolean> {
    if (rng.oneIn(4)) return this.#write(machine);
    const operation = new KvOperationGenerator(rng, this.#space, new Ledger()).write(`v${++this.#count}`);
    if (operation.kind !== "put" || rng.oneIn(2)) return this.#write(machine, operation);
    const ID = rng.pickIfAny(this.#leases.slice(-2));
    if (ID === null || rng.oneIn(4)) return this.#grant(machine, rng.oneIn(2));
    if (!rng.oneIn(4)) return this.#write(machine, { ...operation, lease: ID });
    this.heldLeases.delete(ID);
    this.#leases.splice(this.#leases.indexOf(ID), 1);
    const call = { ...rpcOf("LeaseRevoke"), request: { ID } };
    return this.#send(machine, call, ([bytes], { member: { state } }) => {
      const { revision } = call.decode(bytes!).header!;
      const before = revision > Math.max(1, state.store.compactRevision) ? keysOf(state.store, revision - 1) : [];
      return before.some(({ lease }) => lease === ID) ? revision : null;
    });
  }

  #grant(machine: Machine, isShort: boolean): Promise<boolean> {
    const request = { ID: BigInt(1e9 + this.#count), TTL: isShort ? 2 : LONG_TTL_SECONDS };
    (isShort ? this.shortLeases : this.heldLeases).add(request.ID);
    return this.#send(machine, { ...rpcOf("LeaseGrant"), request }, () => {
      this.#leases.push(request.ID);
      return null;
    });
  }

  #write(at: Machine, operation: KvOperation = { kind: "put", key: `w${++this.#count}`, value: "" }): Promise<boolean> {
    const call = callOf(operation);
    return this.#send(at, call, (messages) => {
      const response = call.read(messages);
      return hasChanged(operation, response) ? response.revision : null;
    });
  }

  /** Resolves with whether the call succeeds. `revisionOf` returns the revision that it has created, if any. */
  #send(
    machine: Machine,
    { path, type, request }: Omit<ReturnType<typeof callOf>, "read">,
    revisionOf: (messages: readonly Buffer[], server: MemberServer) => number | null,
  ): Promise<boolean> {
    const { sim, calls } = this.#deployment;
    const { serving: server, node } = machine;
    if (server === null || machine.isForeign) return Promise.resolve(false);
    const sent = { machine, server, cluster: server.cluster, sentMs: sim.time.nowMs };
    return new Promise((resolve) =>
      calls.call(node, path, type, request, DEADLINE_TIMEOUTS * sim.config.electionMs, (result) => {
        const isAcknowledged = result.bytes !== null && machine.openServer === server;
        const revision = isAcknowledged ? revisionOf(result.messages, server) : null;
        sim.time.wantMicrotasks();
        resolve(isAcknowledged);
        if (revision === null) return;
        const changes = changesOf(server.member.state.store, revision - 1).filter((each) => each.revision === revision);
        sim.trace.detail(machine.name, () => `acknowledges ${changes.map(({ id }) => id)} in ${sent.cluster}`);
        sim.count(`lifecycle${path.split("/")[2]}s`);
        for (const listener of this.onAcknowledged) listener({ ...sent, changes });
      }),
    );
  }
}

function hasChanged(operation: KvOperation, { count, succeeded, responses }: KvResponse): boolean {
  if (operation.kind !== "txn") return operation.kind === "put" || (operation.kind === "delete" && count > 0);
  return (succeeded ? operation.success : operation.failure).some((each, at) => hasChanged(each, responses[at]!));
}
