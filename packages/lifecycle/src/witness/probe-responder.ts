/**
 * Runs a probe (probe-protocol.ts) on one member. A probe neither creates nor deletes a record, and never writes the
 * record of the cluster's witness.
 */
import type { MemberView } from "@quorate/member";
import { idText } from "@quorate/membership";
import { throwIfBroken } from "@quorate/platform";
import { newWitnessRecord, type WitnessRecord } from "@quorate/raft";
import type { Probe, ProbeResult, TestVersion } from "./probe-protocol.ts";
import type { WitnessStoreAt } from "./store.ts";

export type ProbedMember = Pick<MemberView, "consensus" | "id" | "options" | "replicationSender" | "state">;

/** Resolves with "failed" if the storage fails. */
export async function runProbe(member: ProbedMember, storeAt: WitnessStoreAt, probe: Probe): Promise<ProbeResult> {
  const { clusterId, witness } = member.state.membership;
  if (probe.kind === "status") {
    // The sender polls for `flushedIndex`, and the next periodic flush may be far off (--backend-batch-interval).
    if (member.state.flushingSinceMs === null) member.state.whenFlushed(() => {});
    const isUsable = witness !== null && member.consensus.witnessStatus?.problem === null;
    return {
      kind: "status",
      memberId: idText(member.id),
      usableWitnessId: isUsable ? idText(witness.id) : "",
      flushedIndex: member.state.backend.flushedIndex,
      oldObservers: [],
    };
  }
  const identity = { clusterId, witnessId: BigInt(`0x${probe.witnessId}`) };
  if (identity.witnessId === witness?.id) return { kind: "failed", message: "that record is not a test record" };
  const recordOf = ({ sequence, writer }: TestVersion): WitnessRecord => ({
    ...newWitnessRecord(identity),
    sequence,
    vote: BigInt(writer),
  });
  const store = storeAt(probe.location);
  try {
    if (probe.kind === "read") {
      const record = await store.read(identity);
      if (record === "corrupt") return { kind: "failed", message: "the test record is corrupt when it is read back" };
      return { kind: "read", version: record && { sequence: record.sequence, writer: Number(record.vote) } };
    }
    const { expected, writers } = probe;
    const { clock } = member.options;
    const startMs = clock.monotonicMs();
    const swapped = await Promise.all(
      writers.map((writer) =>
        store.compareAndSwap(recordOf(expected), recordOf({ sequence: expected.sequence + 1, writer })),
      ),
    );
    const tookMs = Math.ceil(clock.monotonicMs() - startMs);
    return { kind: "swap", winners: writers.filter((_, i) => swapped[i]), tookMs };
  } catch (error) {
    throwIfBroken(error);
    return { kind: "failed", message: (error as Error).message };
  }
}
