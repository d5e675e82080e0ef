/**
 * The HTTP gateway: etcd's JSON API under /v3/, and keys as plain URLs under /kv/. Both only translate: each request
 * becomes calls to the same services, with the same checks, as for gRPC clients. The HTTP transport belongs to the
 * server (HttpExchange in packages/rpc).
 */
export type { CallFailure, CallOrigin, GatewayContext, RunningCall, Services, StreamReader } from "./context.ts";
export { httpStatusOf } from "./context.ts";
export { JsonApi } from "./json/json-api.ts";
export { KeyUrls } from "./keys/kv-router.ts";
export type { JsonList } from "./keys/list.ts";
