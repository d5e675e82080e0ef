/**
 * The low-level client: etcd's RPCs and messages with failover. `quorate ctl` uses it because it needs the whole etcd
 * API.
 */

export { type Abortable, listen, pause, stopListening } from "./abortable-wait.ts";
export type { ClientPlatform } from "./client-platform.ts";
export { Cluster } from "./cluster.ts";
export type { ClusterStream, StreamHandler } from "./cluster-stream.ts";
export type { IssuedToken, User } from "./credentials.ts";
export { deniedKeysText } from "./denied-keys.ts";
export { type Endpoint, InvalidEndpoint, readEndpoints } from "./endpoints.ts";
export { isBehind, isNoLeaderOrLearner, isUnableToServe, isUnfit, kindOf, messageOf } from "./error-mapping.ts";
export type { Method } from "./rpc-methods.ts";
export * as methods from "./rpc-methods.ts";
export type { StreamAge } from "./staleness-bounds.ts";
export type { CallLimits } from "./unary-call.ts";
