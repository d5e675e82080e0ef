/**
 * Tests storage from every voter before it becomes a witness. The test uses a temporary record, and requires that:
 *
 * 1. every voter reads each write as soon as it is confirmed;
 * 2. every voter can write fast enough, and the others' writes of the replaced version then fail;
 * 3. of concurrent writes of one version, at most one succeeds;
 * 4. a write does not recreate a deleted record.
 *
 * No test shows that storage is durable, and a rare race may pass.
 */
import { idText } from "@quorate/membership";
import { throwIfBroken } from "@quorate/platform";
import { newWitnessRecord, WITNESS_LATENCY_MAX, type WitnessIdentity } from "@quorate/raft";
import type { Probe, ProbeResult, TestRecord, TestVersion } from "./probe-protocol.ts";
import type { WitnessStore } from "./store.ts";

/** A member that runs probes. */
export interface Prober {
  readonly name: string;
  /** Rejects with an Error for the operator if the member or its storage fails. */
  probe<Sent extends Probe>(probe: Sent): Promise<Extract<ProbeResult, { kind: Sent["kind"] }>>;
}

export interface StorageCheckOptions {
  readonly location: string;
  /** This member's access to the location. */
  readonly store: WitnessStore;
  /** An unused identity, for the temporary record. */
  readonly identity: WitnessIdentity;
  readonly voters: readonly Prober[];
  /** The name of the member that runs the test. */
  readonly ownName: string;
  readonly electionMs: number;
}

const RACES = 20;
const WRITERS_PER_VOTER = 3;
/**
 * After a race that took this long, races have fewer writers. Some storage queues competing writes, such as SeaweedFS
 * for a second each, and the test would take minutes there.
 */
const SLOW_RACE_MS = 2500;
/** Each voter's latency is the median of this many writes. */
const TIMED_WRITES = 3;
const NOT_EXCLUSIVE = "the storage has no atomic compare-and-swap";

/**
 * Resolves with the latency of a write from the slowest voter, in milliseconds. Rejects with an Error for the operator
 * if the storage fails the test.
 */
export async function checkStorage(options: StorageCheckOptions): Promise<number> {
  const { store, identity } = options;
  try {
    await store.create(newWitnessRecord(identity));
    return await new StorageCheck(options).run();
  } catch (error) {
    await store.delete(identity).catch(throwIfBroken);
    throw error;
  }
}

class StorageCheck {
  readonly #options: StorageCheckOptions;
  readonly #record: TestRecord;
  #version: TestVersion = { sequence: 0, writer: 0 };
  #lastWriter = 0;
  #isSlow = false;

  constructor(options: StorageCheckOptions) {
    this.#options = options;
    this.#record = { location: options.location, witnessId: idText(options.identity.witnessId) };
  }

  async run(): Promise<number> {
    await this.#readEverywhere();
    let slowestMs = 0;
    for (const voter of this.#options.voters) {
      const timesMs: number[] = [];
      for (let i = 0; i < TIMED_WRITES; i++) timesMs.push(await this.#writeFrom(voter));
      slowestMs = Math.max(slowestMs, timesMs.sort((a, b) => a - b)[TIMED_WRITES >> 1]!);
      this.#checkLatency(slowestMs);
    }
    for (let i = 0; i < RACES; i++) await this.#race(i);
    await this.#writeAfterDeletion();
    return slowestMs;
  }

  #checkLatency(writeMs: number): void {
    const { electionMs } = this.#options;
    if (writeMs <= WITNESS_LATENCY_MAX * electionMs) return;
    throw new Error(
      `a write to the storage takes ${writeMs} ms, which is too slow for an election timeout of ${electionMs} ms; ` +
        "use closer storage, or double --election-timeout on all members",
    );
  }

  async #readEverywhere(): Promise<void> {
    const { sequence, writer } = this.#version;
    const check = async (voter: Prober): Promise<void> => {
      const { version } = await voter.probe({ kind: "read", ...this.#record });
      if (version === null) {
        throw new Error(
          `${voter.name} does not see the test record that ${this.#options.ownName} has created, so the members do not share this storage; ` +
            "check the mount or the S3 endpoint on both",
        );
      }
      if (version.sequence !== sequence || version.writer !== writer) {
        throw new Error(
          `${voter.name} does not read the last confirmed write, so the storage is not strongly consistent`,
        );
      }
    };
    await Promise.all(this.#options.voters.map(check));
  }

  /** Resolves with the latency of the write. */
  async #writeFrom(voter: Prober): Promise<number> {
    const { winners, tookMs } = await this.#swap(voter, 1);
    if (winners.length === 0) throw new Error(`the storage rejects a valid conditional write from ${voter.name}`);
    // The others have not read the new version, so only the storage can reject their writes.
    const others = this.#options.voters.filter((each) => each !== voter);
    if ((await this.#winnersAmong(others)).length > 0) {
      throw new Error(`${NOT_EXCLUSIVE}: it accepted a write whose condition was false`);
    }
    await this.#advanceTo(winners[0]!);
    return tookMs;
  }

  async #race(round: number): Promise<void> {
    const { voters } = this.#options;
    // The writes of distant voters may never overlap, so on slow storage every other race is between two of one voter.
    const results = await Promise.all(
      this.#isSlow && round % 2 === 1
        ? [this.#swap(voters[(round >> 1) % voters.length]!, 2)]
        : voters.map((voter) => this.#swap(voter, this.#isSlow ? 1 : WRITERS_PER_VOTER)),
    );
    this.#isSlow ||= results.some(({ tookMs }) => tookMs > SLOW_RACE_MS);
    const winners = results.flatMap((result) => result.winners);
    if (winners.length > 1) throw new Error(`${NOT_EXCLUSIVE}: ${winners.length} competing writes all succeeded`);
    // Storage may reject every one of the conflicting writes.
    await (winners.length === 0 ? this.#readEverywhere() : this.#advanceTo(winners[0]!));
  }

  async #writeAfterDeletion(): Promise<void> {
    const { store, identity, voters } = this.#options;
    await store.delete(identity);
    if ((await this.#winnersAmong(voters)).length > 0 || (await store.read(identity)) !== null) {
      throw new Error(`${NOT_EXCLUSIVE}: a conditional write recreated a deleted record`);
    }
  }

  #advanceTo(writer: number): Promise<void> {
    this.#version = { sequence: this.#version.sequence + 1, writer };
    return this.#readEverywhere();
  }

  async #winnersAmong(voters: readonly Prober[]): Promise<number[]> {
    const results = await Promise.all(voters.map((voter) => this.#swap(voter, 1)));
    return results.flatMap(({ winners }) => winners);
  }

  #swap(voter: Prober, writerCount: number): Promise<Extract<ProbeResult, { kind: "swap" }>> {
    const writers = Array.from({ length: writerCount }, () => ++this.#lastWriter);
    return voter.probe({ kind: "swap", ...this.#record, expected: this.#version, writers });
  }
}
