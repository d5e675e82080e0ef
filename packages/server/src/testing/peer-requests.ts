/**
 * Sends single HTTP requests to a peer port in tests, without an HTTP agent that could alter the request or the
 * response.
 */
import { type IncomingHttpHeaders, type OutgoingHttpHeaders, request } from "node:http";

export interface PortResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: string;
}

export interface PortRequest {
  readonly method?: string;
  readonly path: string;
  readonly headers?: OutgoingHttpHeaders;
  readonly body?: Uint8Array | string;
}

/**
 * Sends a request and resolves with the response. Rejects if the connection closes without one. A truncated body is
 * accepted, because etcd sends such responses.
 */
export function requestPeerPort(
  port: number,
  { method = "GET", path, headers = {}, body }: PortRequest,
): Promise<PortResponse> {
  return new Promise((resolve, reject) => {
    const length = body === undefined ? {} : { "content-length": Buffer.byteLength(body) };
    const asked = request({ host: "127.0.0.1", port, method, path, headers: { ...headers, ...length }, agent: false });
    asked.on("error", reject);
    asked.on("response", (response) => {
      const chunks: Buffer[] = [];
      const answered = (): void =>
        resolve({
          status: response.statusCode ?? 0,
          headers: response.headers,
          body: Buffer.concat(chunks).toString("latin1"),
        });
      response.on("error", answered);
      response.on("data", (chunk: Buffer) => chunks.push(chunk));
      response.on("end", answered);
    });
    asked.end(body);
  });
}

/** Returns the headers that members send with every peer request. */
export function peerHeaders(clusterId: bigint, extra: OutgoingHttpHeaders = {}): OutgoingHttpHeaders {
  return {
    "x-server-version": "3.7.1",
    "x-min-cluster-version": "3.0.0",
    "x-etcd-cluster-id": clusterId.toString(16),
    ...extra,
  };
}
