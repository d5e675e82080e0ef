/**
 * Serves the plaintext callers of a client port that needs certificates, if they come through the loopback interface of
 * a member with the built-in CA. They get the probes and metrics. Any other request gets the way to a certificate.
 *
 * Each HTTP response names the data directory, where commands find one (cli/src/session/loopback-port.ts).
 */
import { resolve } from "node:path";
import { CERTIFICATE_REFUSED, DATA_DIRECTORY_HEADER } from "@quorate/api";
import type { Config } from "@quorate/host/config/config";
import { PLAIN_TEXT } from "@quorate/host/http/responses";
import { type HttpHandler, type Method, StatusCode } from "@quorate/rpc";

const PROBE_PATH = /^\/(health|livez|readyz|metrics|version)([/?]|$)/;
const HEALTH_SERVICE = "/grpc.health.v1.Health/";

export interface LoopbackProbes {
  readonly http: HttpHandler;
  readonly methods: [string, Method][];
}

/** `http` and `methods` are those that the client port serves. Returns null if the port has no such callers. */
export function loopbackProbesOf(
  { builtInCa, dataDirectory, tls }: Pick<Config, "builtInCa" | "dataDirectory" | "tls">,
  http: HttpHandler,
  methods: readonly (readonly [string, Method])[],
): LoopbackProbes | null {
  if (builtInCa === null || !tls.requireClientCertificate) return null;

  const acceptsOwnCertificate = builtInCa.impliedFlags.includes("trusted-ca-file");
  const isSetUpByHand = !acceptsOwnCertificate && !builtInCa.impliedFlags.includes("listen-client-urls");
  if (isSetUpByHand) return null;

  const directory = resolve(dataDirectory);
  const headers = acceptsOwnCertificate ? { [DATA_DIRECTORY_HEADER]: encodeURIComponent(directory) } : {};
  const howToGetOne = acceptsOwnCertificate
    ? `Run quorate's commands, such as "quorate console", as a user who can read ${directory}, for example with sudo. ` +
      'Give a program a client file from "quorate cluster client NAME", with that directory as --data-dir'
    : "Connect to https:// with one, as with --cacert, --cert and --key";
  const advice = `this port needs TLS and a client certificate. ${howToGetOne}. Or let every local user in, by starting the member with --open-loopback-port`;

  // A streaming method is opened before its first message, so it can reject calls of every kind.
  const refusal: Method = {
    kind: "stream",
    open: (call) => {
      call.fail(StatusCode.Unauthenticated, CERTIFICATE_REFUSED + advice);
      return { message: () => {}, halfClosed: () => {} };
    },
  };

  return {
    http: (exchange) => {
      exchange.commonHeaders = headers;
      if (PROBE_PATH.test(exchange.request.target)) http(exchange);
      else exchange.respond(403, PLAIN_TEXT, `${CERTIFICATE_REFUSED}${advice}\n`);
    },
    methods: methods.map(([path, method]) => [path, path.startsWith(HEALTH_SERVICE) ? method : refusal]),
  };
}
