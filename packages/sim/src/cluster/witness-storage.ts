/**
 * The storage that holds the records of a cluster's witnesses, and each member's link to it. An operation belongs to no
 * process once it is sent, so it may take effect after its sender has crashed.
 *
 *   request ──▶ faults of the link ──▶ the record is read or swapped ──▶ response
 */
import { MemoryWitness, type WitnessLink } from "@quorate/member/testing";
import type { NodeId, WitnessRecord, WitnessStorage } from "@quorate/raft";
import type { ClusterView } from "./hooks.ts";
import type { SimNode } from "./node.ts";

export interface SimWitness {
  readonly name: string;
  readonly location: string;
  /** The last version, which the oracles can still read after its deletion. */
  record: WitnessRecord;
  /** The versions that members have replaced, by sequence number. */
  readonly oldRecords: WitnessRecord[];
  isDeleted: boolean;
}

/** An operation that has reached the storage, and has not taken effect yet. */
export interface WitnessOperation {
  readonly node: SimNode;
  readonly isWrite: boolean;
  readonly witness: SimWitness;
  /**
   * Applies the operation, and returns the function that sends its response. If `substitute` is given, the operation
   * finds that value instead of the witness's record.
   */
  execute(substitute?: WitnessRecord | null): () => void;
  /** Sends an error. Only the first error or response reaches the member. */
  fail(): void;
}

/** Returns true if it takes over the operation, which then happens only as far as the interceptor performs it. */
export type WitnessInterceptor = (operation: WitnessOperation) => boolean;

export class SimWitnesses {
  /** The longest time that a request or a response takes without a fault. */
  readonly delayMsMax: number;
  /** Called after each successful compare-and-swap. */
  onWrite: (node: SimNode, before: WitnessRecord, after: WitnessRecord) => void = () => {};
  onDelete: () => void = () => {};
  /** The number of `cluster witness` commands in progress. */
  commandCount = 0;
  readonly #cluster: ClusterView;
  readonly #witnesses = new Map<NodeId, SimWitness>();
  readonly #interceptors = new Set<WitnessInterceptor>();

  constructor(cluster: ClusterView) {
    const { prngs, config } = cluster.sim;
    this.#cluster = cluster;
    this.delayMsMax = prngs.parameter("witness delay", [1, 10, config.heartbeatMs / 3]);
  }

  /** Stores the first record of a witness or of a storage test. */
  create(node: SimNode, location: string, record: WitnessRecord): void {
    const { trace, verdict } = this.#cluster.sim;
    if (this.#witnesses.has(record.witnessId)) {
      throw verdict.violate("election-safety", "a witness's record is created once", this.describe(record));
    }
    const name = `witness${this.#witnesses.size + 1}`;
    this.#witnesses.set(record.witnessId, { name, location, record, oldRecords: [], isDeleted: false });
    trace.line(node.name, () => `creates ${name} at ${location}`);
    this.#cluster.trigger(node, "creates a witness record");
  }

  delete(node: SimNode, witness: SimWitness): void {
    this.#cluster.sim.trace.line(node.name, () => `deletes ${witness.name}`);
    witness.isDeleted = true;
    this.onDelete();
  }

  storedAt(location: string): SimWitness[] {
    return [...this.#witnesses.values()].filter((each) => each.location === location && !each.isDeleted);
  }

  get(id: NodeId): SimWitness | undefined {
    return this.#witnesses.get(id);
  }

  /** Offers every operation to `interceptor`, until the returned function is called. */
  intercept(interceptor: WitnessInterceptor): () => void {
    this.#interceptors.add(interceptor);
    return () => void this.#interceptors.delete(interceptor);
  }

  /** Returns the access of the node's current process to a witness. */
  open(node: SimNode, id: NodeId): WitnessStorage {
    const { time, prngs } = this.#cluster.sim;
    const { process } = node;
    const witness = this.#witnesses.get(id)!;
    const register = new MemoryWitness(witness.record);
    const delayMs = (): number => this.delayMsMax * prngs.get(`witness link of ${node.name}`).between(0.3, 1);
    const link: WitnessLink = (request) => {
      let hasResponded = false;
      const respond = (deliver: () => void): void => {
        if (!hasResponded) time.after(delayMs(), deliver, process).source = "witness";
        hasResponded = true;
      };
      const execute = (found = witness.isDeleted ? null : witness.record): (() => void) => {
        register.record = found;
        const deliver = request.execute();
        if (register.record !== found) this.#written(node, witness, found!, register.record!);
        return () => respond(deliver);
      };
      const operation = { node, witness, isWrite: request.isWrite, execute, fail: () => respond(request.fail) };
      if (request.isWrite) this.#cluster.trigger(node, "writes to the witness");
      time.after(delayMs(), () => {
        if (![...this.#interceptors].some((takes) => takes(operation))) execute()();
      });
    };
    return register.storageOver(link);
  }

  /** Formats a record for the trace. */
  describe({ witnessId, sequence, term, vote, leader, leaderTerm, lastIndex }: WitnessRecord): string {
    const nameOf = (id: NodeId): string => this.#cluster.nameOf(id);
    const state = lastIndex === null ? "engaged" : `released at ${lastIndex}`;
    return `${nameOf(witnessId)} #${sequence}: for ${nameOf(vote)} in term ${term}, ${state} by ${nameOf(leader)} in term ${leaderTerm}`;
  }

  #written(node: SimNode, witness: SimWitness, before: WitnessRecord, after: WitnessRecord): void {
    const { trace, verdict } = this.#cluster.sim;
    trace.line(node.name, () => `stores ${this.describe(after)}`);
    if (before !== witness.record) {
      throw verdict.violate(
        "one-cluster",
        "members do not change a foreign or rolled-back witness record",
        this.describe(after),
      );
    }
    witness.oldRecords.push(before);
    witness.record = after;
    this.onWrite(node, before, after);
  }
}
