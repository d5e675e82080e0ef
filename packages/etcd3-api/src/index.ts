/** A drop-in replacement for npm's etcd3, built on Quorate's client. */
import { identifyErrors } from "@quorate/client/internal-api";
import * as errors from "./errors.ts";

export { type IPermissionRequest, type IPermissionResult, Role, User } from "./auth.ts";
export type { CallContext, CallOptionsFactory, ICallable } from "./call-context.ts";
export type { CallOptions, IDuplexStream, IRequestStream, IResponseStream } from "./calls.ts";
export { Etcd3, Namespace } from "./client.ts";
export { Campaign, Election, ElectionObserver } from "./election.ts";
export * from "./errors.ts";
export { type ILeaseOptions, Lease, LeaseState } from "./lease.ts";
export { Lock } from "./lock.ts";
export type { IOptions } from "./options.ts";
export { type IOperation, type Rangable, Range } from "./range.ts";
export { DeleteBuilder, MultiRangeBuilder, PutBuilder, RangeBuilder, SingleRangeBuilder } from "./request-builders.ts";
export * from "./services/index.ts";
export { type ISTMOptions, Isolation, SoftwareTransaction } from "./stm.ts";
export {
  COMPARATORS as comparator,
  COMPARE_TARGETS as compareTarget,
  ComparatorBuilder,
} from "./transaction.ts";
export { WatchBuilder, Watcher } from "./watch.ts";

const errorClasses = Object.entries(errors).filter(([, each]) => Object.prototype.isPrototypeOf.call(Error, each));
identifyErrors(Object.fromEntries(errorClasses) as Record<string, new () => Error>);
