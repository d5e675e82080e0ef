/**
 * gRPC server and client, with HTTP/2 (RFC 9113) and HPACK (RFC 7541), on any duplex socket. Independent of any
 * particular service.
 */
export { ClientCall, type ClientStreamHandler } from "./client/call.ts";
export { type CallOptions, RpcClient, type RpcClientOptions } from "./client/client.ts";
export type { Metadata } from "./grpc/headers.ts";
export { RpcError, StatusCode } from "./grpc/status.ts";
export type {
  BodyReader,
  ExchangeOwner,
  HeaderFields,
  HttpExchange,
  HttpHandler,
  HttpRequest,
} from "./http/exchange.ts";
export { ChunkedBody } from "./http1/chunked-body.ts";
export type { AcceptedHttp1 } from "./http1/connection.ts";
export { LARGE_MESSAGE_BYTES, type Reader, ReadScheduler } from "./http2/connection-set.ts";
export { clientPreface } from "./http2/frames.ts";
export type { BodySource } from "./http2/output-buffer.ts";
export { BURST_BYTES_MAX } from "./http2/output-buffer.ts";
export { DEFAULT_LIMITS, type RpcLimits } from "./limits.ts";
export { Inbox, type InboxSource } from "./server/message-inbox.ts";
export type {
  AcceptedSocket,
  CallOwner,
  ConnectionUse,
  Method,
  ObservedCall,
  RpcHooks,
  ServerCall,
  ServerPeer,
  StreamHandler,
} from "./server/method.ts";
export { RpcServer } from "./server/server.ts";
export type { CallFailure, StreamReader } from "./server/stream-reader.ts";
