/**
 * The access to the witness's storage that `quorate cluster witness` uses. The storage test takes hundreds of operations,
 * so they are faster than Raft's (witness-storage.ts), and have their own faults: an operation fails at random and takes
 * effect at once, late or never, and the power may fail right after a record is created or deleted.
 */
import type { WitnessStore } from "@quorate/lifecycle/witness/store";
import { MemoryWitness } from "@quorate/member/testing";
import type { WitnessIdentity } from "@quorate/raft";
import type { Cluster } from "./cluster.ts";
import type { SimNode } from "./node.ts";
import type { SimWitness } from "./witness-storage.ts";

const DELAY_MS_MAX = 0.5;
/** One in this many reads and swaps fails. The other operations are few, and fail more often. */
const PROBE_FAILS_ONE_IN = 5000;
const FAILS_ONE_IN = 30;
const CRASHES_ONE_IN = 3;

/** Returns the access of the node's current process to a location. */
export function simWitnessStore(cluster: Cluster, node: SimNode, location: string): WitnessStore {
  const { sim, witnesses, operator, serviceManager } = cluster;
  const { time, config } = sim;
  const { process } = node;
  const rng = sim.prngs.get(`witness store of ${node.name}`);
  const hasFaults = (): boolean => sim.phase === "faults" && operator.history.lists.some(({ witness }) => witness);

  const run = <Result>(failsOneIn: number, apply: () => Result): Promise<Result> =>
    new Promise((resolve, reject) => {
      const respond = (settle: () => void): void =>
        process.deliver(() => {
          settle();
          time.wantMicrotasks();
        }, "witness");
      time.after(rng.between(0, DELAY_MS_MAX), () => {
        if (rng.oneIn(failsOneIn) && hasFaults()) {
          if (!rng.oneIn(3)) time.after(rng.pick([0, rng.between(0, 5 * config.electionMs)]), apply);
          return respond(() => reject(new Error("the connection to the storage has broken")));
        }
        const result = apply();
        respond(() => resolve(result));
      });
    });
  const find = ({ witnessId }: WitnessIdentity): SimWitness | undefined =>
    witnesses.storedAt(location).find(({ record }) => record.witnessId === witnessId);
  const crashSometimes = (oneIn: number): void => {
    if (process.isEnded || witnesses.commandCount === 0 || !hasFaults() || !rng.oneIn(oneIn)) return;
    serviceManager.end(node, "crash", rng.between(0, config.electionMs));
  };

  return {
    list: () => run(FAILS_ONE_IN, () => witnesses.storedAt(location).map(({ record }) => record)),
    create: (record) =>
      run(FAILS_ONE_IN, () => {
        witnesses.create(node, location, record);
        crashSometimes(FAILS_ONE_IN);
      }),
    read: (identity) => run(PROBE_FAILS_ONE_IN, () => find(identity)?.record ?? null),
    compareAndSwap: (expected, next) =>
      run(PROBE_FAILS_ONE_IN, () => {
        const stored = find(expected);
        if (stored === undefined || !new MemoryWitness(stored.record).swap(expected, next)) return false;
        stored.record = next;
        return true;
      }),
    delete: (identity) =>
      run(FAILS_ONE_IN, () => {
        const stored = find(identity);
        if (stored === undefined) return false;
        witnesses.delete(node, stored);
        if (operator.history.latest.removed.includes(identity.witnessId)) {
          sim.count("witnessRecordsDeleted");
          crashSometimes(CRASHES_ONE_IN);
        }
        return true;
      }),
  };
}
