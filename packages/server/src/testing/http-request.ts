/** A request over HTTP as those who answer it see it, for tests without sockets. */
import type { HttpRequest } from "@quorate/rpc";

export type RequestOverrides = Partial<Pick<HttpRequest, "method" | "target" | "host" | "isTls">> & {
  readonly headers?: Readonly<Record<string, string>>;
};

/** A GET over plain HTTP/1.1, except for what `asked` says. */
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
