/** The options of `Etcd3`, and their conversion to the underlying client's options. */
import { type ClientPlatform, Cluster, readEndpoints } from "@quorate/client/cluster";
import type { TlsOptions } from "@quorate/client/machine";
import type { CallOptionsFactory } from "./call-context.ts";

export interface IOptions {
  /** The endpoints, such as "http://localhost:2379" or "localhost:2379". The client fails over between them. */
  hosts: string[] | string;
  /** TLS settings in PEM: the CA certificate, and for mTLS the client's key and certificate. */
  credentials?:
    | {
        rootCertificate: Buffer;
        privateKey?: Buffer | undefined;
        certChain?: Buffer | undefined;
      }
    | undefined;
  /** gRPC channel options. Only "grpc.ssl_target_name_override" is used. */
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
  /** How long a call waits for an available member, in milliseconds. Default: 5000. */
  dialTimeout?: number | undefined;
  /** Ignored: the client fails over and retries automatically wherever that is safe. */
  faultHandling?:
    | {
        host?: ((hostname: string) => object) | undefined;
        global?: object | undefined;
        watchBackoff?: object | undefined;
      }
    | undefined;
}

/** The default host. */
const HOST = "127.0.0.1:2379";

/** The timeout of a call without a deadline. A member responds within seconds or not at all. */
const TIMEOUT_MS = 60_000;
const WAIT_MS = 5_000;

/** Creates the cluster connection for these options. Throws for invalid hosts. */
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

/** Adds a scheme to each host. With credentials, all hosts use TLS, whatever their scheme. */
export function addressesOf(hosts: string | readonly string[], hasCredentials: boolean): string[] {
  const all = (typeof hosts === "string" ? [hosts] : hosts).flatMap((host) => host.split(/[\s,]+/)).filter(Boolean);
  const secureCount = all.filter((host) => host.startsWith("https:")).length;
  if (!hasCredentials && secureCount > 0 && secureCount < all.length) {
    throw new Error("some hosts begin with https:// and some do not; the client uses TLS for all hosts or for none");
  }
  const scheme = hasCredentials || secureCount > 0 ? "https://" : "http://";
  return all.map((host) => (host.startsWith("unix:") ? host : scheme + host.replace(/^(https?|dns):\/\/\/?/, "")));
}
