/**
 * A temporary database in a scratch directory, used while recovering data from corrupt files. WAL entries are applied
 * to it synchronously, by the same code as in a running member.
 */
import type { ErrorKind } from "@quorate/api";
import { RevisionStorage, singleThreadPlatform } from "@quorate/mvcc";
import { DatabaseFiles, type DatabaseState, type StoredRecord, type Tables, writeRecords } from "@quorate/mvcc/salvage";
import { assert, type Clock, type Disk, silentLog, WorkBudget } from "@quorate/platform";
import type { Entry } from "@quorate/raft";
import { MemberCounters } from "../counters/member-counters.ts";
import { AppliedState } from "../state-machine/applied-state.ts";
import { Applier } from "../state-machine/applier.ts";

export interface ScratchPlatform {
  readonly disk: Disk;
  readonly clock: Clock;
}

/**
 * Data recovery does not limit the number of learners, because the cluster that starts from the recovered data gets
 * different members anyway.
 */
const LEARNERS_MAX = Number.MAX_SAFE_INTEGER;
/**
 * Timing settings for the replay of WAL entries during data recovery. No lease expires in the replay, so these values
 * only determine the minimum lease TTL. They match a member's defaults.
 */
const TIMES = { electionTicks: 10, heartbeatMs: 100, leaseCheckpointMs: null } as const;

export class ScratchState {
  readonly state: AppliedState;
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #storage: RevisionStorage;
  readonly #applier: Applier;
  readonly #budget = new WorkBudget(0);
  /** The queue of pending storage work. */
  readonly #steps: (() => void)[] = [];
  #error: ErrorKind | null = null;

  /** `directory` must not exist. All methods throw disk and storage errors. */
  constructor({ disk, clock }: ScratchPlatform, directory: string, records: Iterable<StoredRecord>, tables: Tables) {
    writeRecords(disk, directory, records, tables);
    this.#disk = disk;
    this.#directory = directory;
    const machine = singleThreadPlatform({ disk, schedule: (run) => this.#steps.push(run) });
    this.#storage = new RevisionStorage({ platform: machine, directory });
    const state = AppliedState.open(this.#storage, { ...TIMES, clusterId: 0n, clock, log: silentLog });
    state.auth.begin();
    this.state = state;
    this.#applier = new Applier(state, LEARNERS_MAX, 0, this.#budget, new MemberCounters(clock), {
      isOwn: () => false,
      entryApplied: (_high, _low, { error }) => {
        this.#error = error;
      },
      applyConfChange: () => state.confState,
      membershipChanged: nothing,
      clusterVersionSet: nothing,
      termBegan: nothing,
      loggedIn: nothing,
      credentialsDropped: nothing,
      permissionsChanged: nothing,
    });
  }

  /** Applies an entry. Returns the error that its client would get, or null. */
  apply(entry: Entry): ErrorKind | null {
    this.#error = null;
    this.#budget.left = Number.MAX_SAFE_INTEGER;
    const isApplied = this.#applier.apply(entry);
    assert(isApplied, "without a limit an entry is applied at once");
    return this.#error;
  }

  /** Closes the state, and returns it as read back from its files. */
  close(): DatabaseState {
    this.#flush();
    this.#run((done) => this.#storage.close(done));
    return new DatabaseFiles(this.#disk, this.#directory).state;
  }

  /** Writes the state to a new bbolt file, and then closes the state. */
  closeInto(snapshotPath: string): void {
    this.#flush();
    this.#run((done) => this.#storage.writeSnapshot(snapshotPath, done, { lifetime: "process" }));
    this.#run((done) => this.#storage.close(done));
  }

  #flush(): void {
    const { backend } = this.state;
    backend.applied(backend.appliedIndex, backend.appliedTerm);
    this.#run((done) => backend.flush(done));
  }

  #run(begin: (done: (error: Error | null) => void) => void): void {
    const outcomes: (Error | null)[] = [];
    begin((error) => outcomes.push(error));
    while (outcomes.length === 0) this.#steps.shift()!();
    if (outcomes[0] !== null) throw outcomes[0];
  }
}

function nothing(): void {}
