/**
 * For the tests of other packages and for the simulator: a simulated machine with a member, and fake calls without a
 * connection.
 */

export type { OutgoingSnapshot, PeerNetwork, PeerNetworkCallbacks } from "../consensus/peer-network.ts";
export type { Probe, ProbeOutcome, Vitals } from "../fitness/vitals.ts";
export type { Member } from "../member.ts";
export type { ReplicationStreamLimits, WatchLimits } from "../member-options.ts";
export type {
  FetchedDatabase,
  ReplicationStream,
  ReplicationStreamListener,
  UpstreamLink,
} from "../observer/replication-stream.ts";
export type { LeaderLink, PeerRequests } from "../peers/peer-requests.ts";
export { peerRequestsOf } from "../services/cluster/peer-request-handlers.ts";
export type { Bootstrap } from "../startup/bootstrap.ts";
export type { MemberResources, RaftLimits } from "../startup/open-member.ts";
export { FakeCall } from "./fake-call.ts";
export { type Deliver, MemoryReplicationStream } from "./memory-replication-stream.ts";
export { MemoryWitness, type WitnessLink } from "./memory-witness.ts";
export { type ClusterMachine, SimulatedCluster } from "./simulated-cluster.ts";
export {
  FakeStream,
  identityOf,
  type MachineSettings,
  MEMBER_DIRECTORY,
  type ProcessPlatform,
  SimulatedMachine,
  type SimulatedMachineOptions,
} from "./simulated-machine.ts";
