/** Coordination recipes: locks, elections, barriers, queues, counters, service discovery and feature flags. */

export { type Barrier, barrier, type DoubleBarrier, type DoubleBarrierOptions, doubleBarrier } from "./barrier.ts";
export { type Counter, counter } from "./counter.ts";
export {
  Election,
  type ElectionOptions,
  election,
  type Leader,
  type Leadership,
  type LeaderTaskOptions,
  type ObserveOptions,
  whileLeader,
} from "./election.ts";
export {
  type FeatureFlags,
  type FlagsAtRevision,
  type FlagsOptions,
  type FlagType,
  featureFlags,
} from "./feature-flags.ts";
export type { FlagValue, Rollout } from "./feature-flags-format.ts";
export {
  acquire,
  type Lock,
  type LockOptions,
  lock,
  type Permit,
  type PermitOptions,
  readLock,
  tryLock,
  writeLock,
} from "./lock.ts";
export type { Hold, HoldOptions } from "./lock-holder.ts";
export {
  type Instance,
  type JoinOptions,
  joinGroup,
  type RegisterOptions,
  type Roster,
  type RosterChange,
  registerService,
  type WatchGroupOptions,
  watchGroup,
  watchService,
} from "./membership.ts";
export { type LastRun, type OncePerResult, oncePer } from "./once-per-period.ts";
export {
  type AddOptions,
  type DeadLetter,
  priorityQueue,
  type Queue,
  type QueueItem,
  type QueueOptions,
  queue,
} from "./queue.ts";
export type { RedeliveryOptions } from "./queue-deliveries.ts";
export type { Registration } from "./registration.ts";
export type { SharedLeaseOptions, WaitOptions } from "./timeouts-and-retries.ts";
export type { Ahead } from "./wait-queue.ts";
