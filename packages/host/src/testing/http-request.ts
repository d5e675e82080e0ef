/** Builds `HttpRequest` objects, so that tests can call handlers without sockets. */
import type { HttpRequest } from "@quorate/rpc";

export type RequestOverrides = Partial<Pick<HttpRequest, "method" | "target" | "host" | "isTls">> & {
  readonly headers?: Readonly<Record<string, string>>;
};

/** Returns a plaintext HTTP/1.1 GET request with the given overrides. */
export function requestOf({ headers = {}, ...asked }: RequestOverrides): HttpRequest {
  return {
    method: "GET",
    target: "/",
    host: "10.0.0.5:2379",
    isTls: false,
    version: "1.1",
    header: (name) => headers[name],
    names: () => Object.keys(headers),
    ...asked,
  };
}
