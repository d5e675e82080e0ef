/** A connection to the client port of an etcd or Quorate server, for v3 discovery and for an observer's membership calls. */

import { connect } from "node:net";
import type { Duplex } from "node:stream";
import type { Init, MessageType } from "@quorate/api/messages";
import type { ClientTls, ServerAddress } from "@quorate/host/tls/client-tls";
import { ioTimeout } from "@quorate/platform";
import { type CallOptions, RpcClient, type RpcClientOptions } from "@quorate/rpc";

/** Does not connect yet. `tls` is null for plaintext, and a `dialTimeoutMs` of 0 sets no limit. */
export function etcdClientOf(
  to: ServerAddress,
  tls: ClientTls | null,
  options: Pick<RpcClientOptions, "clock" | "timers" | "limits">,
  dialTimeoutMs = 0,
): RpcClient {
  const dial = (): Duplex => {
    const socket = tls?.connect(to) ?? connect(to);
    if (dialTimeoutMs === 0) return socket;
    const timedOut = (): void => void socket.destroy(new Error(`no connection within ${dialTimeoutMs} ms`));
    const timer = ioTimeout(options.timers, dialTimeoutMs, timedOut);
    const cancel = (): void => timer.cancel();
    return socket.once(tls === null ? "connect" : "secureConnect", cancel).once("close", cancel);
  };
  const authority = "path" in to ? "localhost" : `${to.host.includes(":") ? `[${to.host}]` : to.host}:${to.port}`;
  return new RpcClient({ ...options, connect: dial, authority, scheme: tls === null ? "http" : "https" });
}

/** Calls a method such as "KV/Range". Rejects with RpcError. */
export type Call = <Request extends object, Response extends object>(
  method: string,
  types: readonly [MessageType<Request>, MessageType<Response>],
  request: Init<Request>,
) => Promise<Response>;

export function callOf(client: RpcClient, options: () => CallOptions): Call {
  return (method, [requestType, responseType], request) =>
    new Promise<Uint8Array>((resolve, reject) => {
      client.unary(`/etcdserverpb.${method}`, requestType.encode(request), options(), (error, response) =>
        error === null ? resolve(response!) : reject(error),
      );
    }).then((bytes) => responseType.decode(bytes));
}
