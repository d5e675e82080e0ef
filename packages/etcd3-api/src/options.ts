/** How a client is made, and what becomes of the options. */
import { type ClientPlatform, Cluster, readEndpoints } from "@quorate/client/cluster";
import type { TlsOptions } from "@quorate/client/machine";
import type { CallOptionsFactory } from "./call-context.ts";

export interface IOptions {
  /** The members, such as "http://localhost:2379" or "localhost:2379". When one fails, the others are asked. */
  hosts: string[] | string;
  /** For TLS, in PEM: the authority to trust, and the client's own key and certificate if members ask for them. */
  credentials?:
    | {
        rootCertificate: Buffer;
        privateKey?: Buffer | undefined;
        certChain?: Buffer | undefined;
      }
    | undefined;
  /** Only "grpc.ssl_target_name_override" is used of gRPC's channel options. */
  grpcOptions?: object | undefined;
  auth?:
    | {
        username: string;
        password: string;
        callOptions?: CallOptionsFactory | undefined;
      }
    | undefined;
  /**
   * Options for every call that has none of its own.
   *
   * @example
   * new Etcd3({ hosts, defaultCallOptions: (call) => (call.isStream ? {} : { deadline: Date.now() + 10_000 }) });
   */
  defaultCallOptions?: CallOptionsFactory | undefined;
  /** How many milliseconds a call waits for a member that can serve it. Default: 5000. */
  dialTimeout?: number | undefined;
  /** Not used: the client finds another member and repeats calls by itself, wherever that does no harm. */
  faultHandling?:
    | {
        host?: ((hostname: string) => object) | undefined;
        global?: object | undefined;
        watchBackoff?: object | undefined;
      }
    | undefined;
}

/** Where a client looks that was not told. */
const HOST = "127.0.0.1:2379";

/** A call without a deadline ends after this: a member that is asked answers within seconds, or not at all. */
const TIMEOUT_MS = 60_000;
const WAIT_MS = 5_000;

/** The cluster for a client with these options. Throws for hosts that are no addresses. */
export function clusterFor(
  platform: ClientPlatform,
  { hosts = HOST, credentials, auth, dialTimeout = WAIT_MS }: IOptions,
): Cluster {
  return new Cluster(platform, {
    endpoints: readEndpoints(addressesOf(hosts, credentials !== undefined)),
    user: auth === undefined ? null : { name: auth.username, password: auth.password },
    discovers: true,
    timeoutMs: TIMEOUT_MS,
    waitMs: dialTimeout,
  });
}

export function tlsFor({ credentials, grpcOptions = {} }: IOptions): TlsOptions {
  const serverName = (grpcOptions as Record<string, string | undefined>)["grpc.ssl_target_name_override"];
  return {
    ca: credentials?.rootCertificate,
    key: credentials?.privateKey,
    cert: credentials?.certChain,
    serverName,
  };
}

/** With credentials, every host is spoken to by TLS, whatever its scheme. */
export function addressesOf(hosts: string | readonly string[], hasCredentials: boolean): string[] {
  const all = (typeof hosts === "string" ? [hosts] : hosts).flatMap((host) => host.split(/[\s,]+/)).filter(Boolean);
  const secureCount = all.filter((host) => host.startsWith("https:")).length;
  if (!hasCredentials && secureCount > 0 && secureCount < all.length) {
    throw new Error("some hosts begin with https:// and some do not; the client uses TLS for all hosts or for none");
  }
  const scheme = hasCredentials || secureCount > 0 ? "https://" : "http://";
  return all.map((host) => (host.startsWith("unix:") ? host : scheme + host.replace(/^(https?|dns):\/\/\/?/, "")));
}
