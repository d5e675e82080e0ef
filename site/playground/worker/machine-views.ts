/** Describes the machines for the drawing. A log shows what the durability oracle has seen reach the member's WAL. */
import { Role, type WitnessRecord } from "@quorate/raft";
import type { Cluster } from "../../../packages/sim/src/cluster/cluster.ts";
import { isReleased } from "../../../packages/sim/src/oracles/witness-rules.ts";
import { type MachineView, WITNESS } from "../protocol.ts";
import type { Faults } from "./faults.ts";

const SHOWN_ENTRIES = 8;
const ROLES: Readonly<Record<Role, string>> = {
  [Role.Follower]: "follower",
  [Role.PreCandidate]: "pre-candidate",
  [Role.Candidate]: "candidate",
  [Role.Leader]: "leader",
};

export function machineViewsOf(cluster: Cluster, faults: Faults): MachineView[] {
  const { nodes, durability } = cluster;
  const lastIndex = Math.max(...nodes.map(({ id }) => durability.logOf(id)!.lastIndex));
  // The window moves by half its width, so that a new entry is seen to fill an empty place.
  const half = SHOWN_ENTRIES / 2;
  const firstIndex = Math.max(1, lastIndex - (lastIndex % half) - half + 1);
  const indexes = Array.from({ length: SHOWN_ENTRIES }, (_each, at) => firstIndex + at);
  const members = nodes.map(({ id, name, raft }): MachineView => {
    const stored = durability.logOf(id)!;
    const state = faults.stateOf(name);
    const detail =
      state === "paused"
        ? `resumes in ${Math.ceil(faults.pauseLeftMs(name) / 1000)} s`
        : `entries 1–${stored.lastIndex} on disk`;
    const log = indexes.map((index) => ({
      index,
      term: stored.termAt(index) ?? null,
      isCommitted: index <= raft.committed,
    }));
    return { name, state, role: ROLES[raft.role], term: raft.term, detail, log };
  });
  const record = witnessRecordOf(cluster);
  if (record === null) return members;
  const isEngaged = !isReleased(cluster, record);
  const role = isEngaged ? "engaged" : "standby";
  const detail = isEngaged ? `votes only for ${cluster.nameOf(record.leader)}` : "a vote, but no data";
  return [...members, { name: WITNESS, state: faults.stateOf(WITNESS), role, term: record.term, detail, log: [] }];
}

export function witnessRecordOf({ operator, witnesses }: Cluster): WitnessRecord | null {
  const { witness } = operator.history.latest;
  return witness && witnesses.get(witness.id)!.record;
}
