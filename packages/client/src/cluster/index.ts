/** Calls to a cluster by etcd's own methods and messages, for `quorate ctl`, which says all that etcd's client can say. */
export { isAloneOnly, isBehind, kindOf } from "./answer-error.ts";
export type { StreamAge } from "./bounds.ts";
export { Cluster } from "./cluster.ts";
export type { ClusterStream, StreamHandler } from "./cluster-stream.ts";
export type { IssuedToken, User } from "./credentials.ts";
export { type Endpoint, InvalidEndpoint, readEndpoints } from "./endpoints.ts";
export type { Method } from "./methods.ts";
export * as methods from "./methods.ts";
export type { CallLimits } from "./unary-call.ts";
export { type Abortable, listen, pause, stopListening } from "./waits.ts";
export type { ClientPlatform } from "./world.ts";
