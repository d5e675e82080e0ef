/**
 * The client's internals on which other APIs are built, such as the etcd3-compatible one. Calls and streams are in
 * `cluster`.
 */
export { type ClientCore, coreOn } from "./core.ts";
export * from "./errors.ts";
export { type KeyRange, KeySpace, prefixRange } from "./keys/key-space.ts";
export { oneOf } from "./keys/options.ts";
export { grantLease, type Lease } from "./lease/lease.ts";
export { type Receiver, Subscription } from "./watch/subscription.ts";
