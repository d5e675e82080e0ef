/**
 * HTTP for people and tools: etcd's JSON API below /v3/, and keys as plain URLs below /kv/. Both only translate: a request
 * becomes calls of the services that gRPC clients call, through the same checks. What carries the bytes of HTTP is the server's
 * business (HttpExchange in packages/rpc).
 */
export type { CallFailure, CallOrigin, GatewayContext, RunningCall, Services, StreamReader } from "./context.ts";
export { httpStatusOf } from "./context.ts";
export { JsonApi } from "./json/json-api.ts";
export { KeyUrls } from "./keys/kv-router.ts";
export type { JsonList } from "./keys/list.ts";
