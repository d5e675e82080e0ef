/**
 * Adds, moves and removes the witness, on the voter that receives `quorate cluster witness`.
 *
 *   check the members ─▶ test the storage ─▶ create the record ─▶ remove the old witness ─▶ add the new one
 *                                        ─▶ wait until every voter uses it ─▶ delete the records of removed witnesses
 *
 * Guarantees, which witness-admin.test.ts checks:
 * - a record is created once, under a new random ID, and before that ID is proposed. So an interruption at any step
 *   leaves at worst an unused record, or a cluster without a witness, and the operation can be repeated;
 * - a witness is removed only while the responding voters are a quorum without it;
 * - a record is deleted only if no voter can depend on it: it can never be added, or its removal is durable on all.
 */
import { ERRORS, type ErrorKind } from "@quorate/api";
import type { MemberView, WitnessChange, WitnessOperations } from "@quorate/member";
import { idText, type Member, type MembershipChange, type Witness } from "@quorate/membership";
import { sleep, throwIfBroken } from "@quorate/platform";
import { newWitnessRecord, type WitnessIdentity, type WitnessRecord, witnessRecordProblem } from "@quorate/raft";
import type { RegistryService } from "../pki/registry-service.ts";
import { isLocation, type Probe, type ProbeResult } from "./probe-protocol.ts";
import { type ProbedMember, runProbe } from "./probe-responder.ts";
import { checkStorage, type Prober } from "./storage-check.ts";
import type { WitnessStoreAt } from "./store.ts";

/** "unsupported" means that the member is etcd. */
export type ProbeOutcome =
  ProbeResult | { readonly kind: "unsupported" } | { readonly kind: "unreachable"; readonly message: string };

export interface WitnessAdminDeps {
  readonly member: ProbedMember & Pick<MemberView, "isStopping" | "network" | "proposals" | "requestTimeoutMs">;
  readonly storeAt: WitnessStoreAt;
  /** Sends a probe to another member, with a timeout. Never rejects. */
  readonly probe: (member: Member, probe: Probe) => Promise<ProbeOutcome>;
  /** The certificate registry. Absent without the built-in CA. */
  readonly registry?: Pick<RegistryService, "replicateToAll"> | undefined;
}

type Status = Extract<ProbeResult, { kind: "status" }>;

/** How long a step is retried, in request timeouts. */
const RETRY_TIMEOUTS = 3;
const CHANGED_MEANWHILE = "another command has changed the witness meanwhile";

export class WitnessAdmin implements WitnessOperations {
  readonly #deps: WitnessAdminDeps;
  #isBusy = false;
  /** The round-trip time of the last status probe of another member. */
  #roundTripMs = 0;

  constructor(deps: WitnessAdminDeps) {
    this.#deps = deps;
  }

  set(location: string): Promise<WitnessChange> {
    return this.#exclusively(() => this.#set(location));
  }

  remove(): Promise<WitnessChange> {
    return this.#exclusively(async () => {
      const { witness } = this.#membership;
      if (witness === null) return { isChanged: false };
      await this.#remove(witness);
      const warnings = await this.deleteRemovedRecords(witness.location);
      return { isChanged: true, previousLocation: witness.location, warnings };
    });
  }

  get #membership(): MemberView["state"]["membership"] {
    return this.#deps.member.state.membership;
  }

  /** Runs one operation at a time, after a linearizable read has brought the membership up to date. */
  async #exclusively(run: () => Promise<WitnessChange>): Promise<WitnessChange> {
    if (this.#isBusy) throw new Error("another change of the witness is in progress");
    this.#isBusy = true;
    try {
      await new Promise<void>((readReady, reject) => {
        const readFailed = (kind: ErrorKind): void =>
          reject(new Error(`the cluster needs a leader to change its witness: ${ERRORS[kind].message}`));
        this.#deps.member.consensus.read({ readReady, readFailed });
      });
      return await run();
    } finally {
      this.#isBusy = false;
    }
  }

  async #set(location: string): Promise<WitnessChange> {
    if (!isLocation(location)) {
      throw new Error("a witness's location is an absolute path or s3://BUCKET/PREFIX, of at most 768 characters");
    }
    const old = this.#membership.witness;
    const members = this.#membership.members();
    const voters = this.#membership.voters();
    checkVoterCount(voters.length);
    if (this.#membership.downgradeTarget !== null) throw new Error("a downgrade is in progress; cancel it first");
    // Each probe rejects if its member is down or runs etcd.
    await Promise.all(members.map((each) => this.#statusOf(each)));
    const writeMs = await this.#checkLocation(location, voters);
    if (old?.location === location && old.voterCount === voters.length && (await this.#isIntact(old, voters))) {
      return { isChanged: false, writeMs };
    }
    await this.#deps.registry?.replicateToAll();
    if (rolesText(this.#membership.members()) !== rolesText(members)) {
      throw new Error("the members changed while the storage was tested; try again");
    }

    const identity = this.#newIdentity();
    await this.#deps.storeAt(location).create(newWitnessRecord(identity));
    const witness = { id: identity.witnessId, location, voterCount: voters.length, sequence: 0 };
    try {
      if (old !== null) await this.#remove(old);
    } catch (error) {
      await this.#discard(witness);
      throw error;
    }
    await this.#add(
      witness,
      old === null ? "adding the witness" : "the old witness was removed, but adding the new one",
    );
    await this.#awaitUse(witness, voters);
    const warnings: string[] = [];
    for (const each of new Set([location, old?.location ?? location])) {
      warnings.push(...(await this.deleteRemovedRecords(each)));
    }
    return { isChanged: true, previousLocation: old?.location ?? "", writeMs, warnings };
  }

  /** Resolves with the latency of a write, in milliseconds. */
  async #checkLocation(location: string, voters: readonly Member[]): Promise<number> {
    const { member, storeAt } = this.#deps;
    const store = storeAt(location);
    const failed = (error: Error): never => {
      throwIfBroken(error);
      throw unusableStorage(member.options.name, error.message);
    };
    const create = (record: WitnessRecord): Promise<void> => store.create(record).catch(failed);
    const probers = voters.map((each) => this.#proberOf(each));
    const writeMs = await checkStorage({
      location,
      store: { ...store, create },
      identity: this.#newIdentity(),
      voters: probers,
      ownName: member.options.name,
      electionMs: member.options.electionTicks * member.options.heartbeatMs,
    });
    const foreign = (await store.list().catch(failed)).find(
      ({ clusterId }) => clusterId !== this.#membership.clusterId,
    );
    if (foreign !== undefined) {
      const owner = idText(foreign.clusterId);
      throw new Error(
        `${location} holds the witness of another cluster, ${owner}; give each cluster its own location, ` +
          `or delete quorate-witness-${owner}-* there if that cluster no longer exists`,
      );
    }
    return writeMs;
  }

  /** Reads the record too, because the voters' last checks may be some seconds old. */
  async #isIntact({ id: witnessId, location, sequence }: Witness, voters: readonly Member[]): Promise<boolean> {
    const { member, storeAt } = this.#deps;
    const sequenceMin = Math.max(sequence, member.consensus.witnessStatus?.sequence ?? 0);
    const identity = { clusterId: this.#membership.clusterId, witnessId };
    const record = await storeAt(location).read(identity);
    if (record === null || record === "corrupt") return false;
    if (witnessRecordProblem(record, identity, sequenceMin) !== null) return false;
    return (await this.#notUsing(witnessId, voters)).length === 0;
  }

  /** `what` describes the step in an error. */
  async #add(witness: Witness, what: string): Promise<void> {
    let mayBeAdded = false;
    await this.#retry(async () => {
      const error = await this.#propose({ kind: "addWitness", witness });
      // A proposal without a result may still be committed, even after another witness has come and gone.
      mayBeAdded ||= error !== "MemberExists";
      if (error === null || this.#membership.witness !== null || this.#membership.isRemoved(witness.id)) return null;
      return `${what} was not confirmed: ${ERRORS[error].message}`;
    });
    if (this.#membership.witness?.id === witness.id) return;
    if (!mayBeAdded) await this.#discard(witness);
    throw new Error(CHANGED_MEANWHILE);
  }

  /** Waits until every voter could take over with the witness, also after a restart. */
  #awaitUse({ id }: Witness, voters: readonly Member[]): Promise<void> {
    const { appliedIndex } = this.#deps.member.state.backend;
    return this.#retry(async () => {
      if (this.#membership.isRemoved(id)) throw new Error(CHANGED_MEANWHILE);
      const names = await this.#notUsing(id, voters, appliedIndex);
      return names.length === 0 ? null : `the witness was added, but ${names.join(" and ")} cannot use it yet`;
    });
  }

  /** Checks the quorum before each proposal, because the failure of a member may be why the last one was lost. */
  #remove({ id }: Witness): Promise<void> {
    let unconfirmed: string | null = null;
    return this.#retry(async () => {
      const problem = await this.#problemWithoutWitness();
      if (this.#membership.isRemoved(id)) return null;
      if (problem !== null) throw new Error(unconfirmed === null ? problem : `${unconfirmed}; ${problem}`);
      const error = await this.#propose({ kind: "remove", id });
      if (error === null || this.#membership.isRemoved(id)) return null;
      unconfirmed = `removing the witness was not confirmed: ${ERRORS[error].message}`;
      return unconfirmed;
    });
  }

  /** Resolves with null if the responding voters are a quorum. */
  async #problemWithoutWitness(): Promise<string | null> {
    const { member } = this.#deps;
    const voters = this.#membership.voters();
    const statuses = await this.#statusesOf(voters);
    const down = voters.filter(
      (each, i) => each.id !== member.id && (statuses[i] === null || member.network.activeSinceMs(each.id) === null),
    );
    if (2 * down.length < voters.length) return null;
    return `the cluster needs its witness for a quorum while it lacks ${down.map(nameOf).join(" and ")}`;
  }

  /** Resolves with null if the change was applied. Raft drops a change during an election, and while another is pending. */
  #propose(change: MembershipChange): Promise<ErrorKind | null> {
    return new Promise((resolve) =>
      this.#deps.member.proposals.proposeChange(
        change,
        { applied: (_pending, result) => resolve(result.error), failed: (_pending, kind) => resolve(kind) },
        null,
      ),
    );
  }

  /** Tries to delete the record of a witness that will never be added. */
  async #discard({ id: witnessId, location }: Witness): Promise<void> {
    const { clusterId } = this.#membership;
    await this.#deps.storeAt(location).delete({ clusterId, witnessId }).catch(throwIfBroken);
  }

  /** Repeats `attempt` until it resolves with null. Rejects with its last problem when the time is up. */
  async #retry(attempt: () => Promise<string | null>): Promise<void> {
    const { member } = this.#deps;
    const { clock, timers, heartbeatMs } = member.options;
    const deadlineMs = clock.monotonicMs() + RETRY_TIMEOUTS * member.requestTimeoutMs;
    for (let problem = await attempt(); problem !== null; problem = await attempt()) {
      await sleep(timers, heartbeatMs);
      if (member.isStopping || clock.monotonicMs() > deadlineMs) throw new Error(problem);
    }
  }

  /**
   * Deletes the records of removed witnesses, and resolves with a warning if that fails. Another record with this cluster
   * ID may belong to a clone, and stays.
   */
  async deleteRemovedRecords(location: string): Promise<string[]> {
    const store = this.#deps.storeAt(location);
    try {
      const removed = (await store.list()).filter(
        ({ clusterId, witnessId }) => clusterId === this.#membership.clusterId && this.#membership.isRemoved(witnessId),
      );
      if (removed.length > 0) await this.#awaitDurableRemoval();
      for (const identity of removed) await store.delete(identity);
      return [];
    } catch (error) {
      throwIfBroken(error);
      return [`The old record at ${location} could not be deleted: ${(error as Error).message}`];
    }
  }

  /**
   * Waits until every voter has flushed what this member has applied. A voter that has not learned of a removal, or
   * forgets the commit in a crash, still counts the witness. A single voter could then never be elected without the record.
   */
  #awaitDurableRemoval(): Promise<void> {
    const { appliedIndex } = this.#deps.member.state.backend;
    return this.#retry(async () => {
      const voters = this.#membership.voters();
      const statuses = await this.#statusesOf(voters);
      const behind = voters.filter((_, i) => (statuses[i]?.flushedIndex ?? 0) < appliedIndex);
      if (behind.length === 0) return null;
      const problem = `${behind.map(nameOf).join(" and ")} did not confirm the removal, and may still need the record`;
      if (statuses.includes(null)) throw new Error(problem);
      return problem;
    });
  }

  /** Returns the names of the voters that do not confirm that they can use this witness and have flushed this index. */
  async #notUsing(id: bigint, voters: readonly Member[], indexMin = 0): Promise<string[]> {
    const uses = (await this.#statusesOf(voters)).map(
      (status) => status?.usableWitnessId === idText(id) && status.flushedIndex >= indexMin,
    );
    return voters.filter((_, i) => !uses[i]).map(nameOf);
  }

  #statusesOf(members: readonly Member[]): Promise<(Status | null)[]> {
    const none = (error: unknown): null => {
      throwIfBroken(error);
      return null;
    };
    return Promise.all(members.map((each) => this.#statusOf(each).catch(none)));
  }

  async #statusOf(target: Member): Promise<Status> {
    const { id, options } = this.#deps.member;
    const startMs = options.clock.monotonicMs();
    const status = await this.#proberOf(target).probe({ kind: "status" });
    if (target.id !== id) this.#roundTripMs = options.clock.monotonicMs() - startMs;
    if (status.memberId !== idText(target.id)) throw new Error(`another member has the address of ${nameOf(target)}`);
    return status;
  }

  #proberOf(target: Member): Prober {
    const name = nameOf(target);
    const probe = async (sent: Probe): Promise<ProbeResult> => {
      const { member } = this.#deps;
      if (member.isStopping) throw new Error(`${member.options.name} is stopping`);
      const outcome = await (target.id === member.id ? this.#probeLocally(sent) : this.#deps.probe(target, sent));
      if (outcome.kind === "failed") throw unusableStorage(name, outcome.message);
      if (outcome.kind === "unreachable") {
        throw new Error(`all members must be up, and ${name} does not respond: ${outcome.message}`);
      }
      if (outcome.kind !== sent.kind)
        throw new Error(`${name} runs etcd, which supports no witness; replace it with Quorate first`);
      return outcome;
    };
    return { name, probe: probe as Prober["probe"] };
  }

  /** Delays a write at random, because it would otherwise always begin before a competing probe reaches its member. */
  async #probeLocally(probe: Probe): Promise<ProbeResult> {
    const { member, storeAt } = this.#deps;
    const { timers, random, heartbeatMs } = member.options;
    const delayMsMax = Math.floor(Math.min(this.#roundTripMs, heartbeatMs));
    if (probe.kind === "swap") await sleep(timers, random.below(delayMsMax + 1));
    return runProbe(member, storeAt, probe);
  }

  #newIdentity(): WitnessIdentity {
    const { random } = this.#deps.member.options;
    const witnessId = (BigInt(1 + random.below(2 ** 32 - 2)) << 32n) | BigInt(random.below(2 ** 32));
    return { clusterId: this.#membership.clusterId, witnessId };
  }
}

function checkVoterCount(count: number): void {
  if (count === 2 || count === 4) return;
  const reason = count % 2 === 1 ? "; with an odd number, a witness adds no fault tolerance" : "";
  throw new Error(`a witness needs 2 or 4 voting members, and this cluster has ${count}${reason}`);
}

function unusableStorage(name: string, message: string): Error {
  return new Error(`${name} cannot use the storage: ${message}`);
}

function nameOf({ id, name }: Member): string {
  return name || idText(id);
}

function rolesText(members: readonly Member[]): string {
  return members.map(({ id, isLearner }) => `${id} ${isLearner}`).join();
}
