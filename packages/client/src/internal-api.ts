/**
 * The client internals that other APIs build on, such as the etcd3-compatible API. The low-level calls and streams are
 * exported from the `cluster` directory instead.
 */
export { type ClientCore, coreOn } from "./core.ts";
export * from "./errors.ts";
export { type KeyRange, KeySpace, prefixRange } from "./keys/key-space.ts";
export { oneOf } from "./keys/options.ts";
export { grantLease, type Lease } from "./lease/lease.ts";
export { identifyErrors, isBytes } from "./realms.ts";
export type { StoreHeader } from "./watch/store-identity.ts";
export { type Receiver, Subscription } from "./watch/subscription.ts";
