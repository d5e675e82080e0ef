/** The entry point: `connect` builds a client from its options. */
import { Cluster } from "./cluster/cluster.ts";
import { readEndpoints } from "./cluster/endpoints.ts";
import { boundOf, type Duration, durationMs } from "./keys/options.ts";
import { CLIENT_FILE_VARIABLE, ClientFileSource, clientFileIn } from "./machine/client-file.ts";
import { nodePlatform, type TlsOptions } from "./machine/node-platform.ts";
import { type Store, storeOn } from "./store.ts";

export interface ConnectOptions {
  /**
   * A client file (credentials bundle) from `quorate cluster client`, as a path or as its contents. It holds the
   * endpoints, the CA certificate and this program's certificate. Explicit endpoints and `tls` take precedence. The
   * file is reread for each connection, so the certificate can be renewed while the program runs.
   */
  readonly file?: string | Uint8Array | undefined;
  /** A prefix, such as "app/", that is added to every key and removed from every result. */
  readonly namespace?: string | undefined;
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  /** TLS options for https:// endpoints and for endpoints without a scheme. */
  readonly tls?: TlsOptions | undefined;
  /**
   * The default timeout of a call. Default: "10s"; but calls fail after two to three seconds if no member was ever
   * reached and every endpoint refuses the connection.
   */
  readonly timeout?: Duration | undefined;
  /** Discover further endpoints from the cluster's member list. Default: true. */
  readonly discover?: boolean | undefined;
  /**
   * If true, the client uses the available member or observer with the lowest latency, and measures again periodically.
   * Reads then never see a revision older than one this client has read or written. Default: false, which uses any
   * member until it fails.
   */
  readonly near?: boolean | undefined;
  /**
   * The default limit on how stale the data of reads, watches and replicas may be. Transactions, `update` and recipes
   * (locks, queues and so on) ignore this limit. Default: none.
   */
  readonly maxAge?: Duration | undefined;
  /**
   * The default for the lowest store revision that reads, watches and replicas accept. It applies to the same calls as
   * `maxAge`. Default: none.
   */
  readonly minReadRevision?: number | undefined;
  /** The name under which `quorate top` shows this program. Default: the name of its script. */
  readonly program?: string | undefined;
}

const OPTIONS: Readonly<Record<keyof ConnectOptions, true>> = {
  file: true,
  namespace: true,
  user: true,
  password: true,
  tls: true,
  timeout: true,
  discover: true,
  near: true,
  maxAge: true,
  minReadRevision: true,
  program: true,
};

const TIMEOUT = "10s";
/**
 * How long to retry refused connections if the client has never reached a member. This is enough time for a restarting
 * member to listen again.
 */
const REFUSED_MS = 2_000;

/**
 * Creates a client from a client file (a bundle of endpoints and certificates). Uses the option `file`, or else the
 * file named by the environment variable QUORATE_CLIENT_FILE. The first call opens the connection. Throws TypeError if
 * the file is unusable or its certificate has expired.
 *
 * @example
 * const store = connect({ file: "app.pem" });
 */
export function connect(options?: ConnectOptions): Store;
/**
 * Creates a client from the endpoints of one or more members: "http://localhost:2379", or "https://a,b,c:2379". The
 * first call opens the connection.
 *
 * @example
 * const store = connect("http://localhost:2379", { namespace: "app/" });
 * await store.put("greeting", "hello");
 */
export function connect(endpoints: string | readonly string[], options?: ConnectOptions): Store;
export function connect(...given: readonly unknown[]): Store {
  const [first, second = {}] = given;
  // An endpoints argument that is undefined (an unset environment variable) is an error, and must not fall back to
  // QUORATE_CLIENT_FILE.
  if (given.length === 0 || isOptions(first)) {
    const options = (first ?? {}) as ConnectOptions;
    const file = options.file ?? clientFileIn();
    if (file === undefined) {
      throw new TypeError(
        `connect needs the addresses of members, or a client file: as file, or in ${CLIENT_FILE_VARIABLE}`,
      );
    }
    const source = new ClientFileSource(file);
    return storeAt(source.file.endpoints, source, options);
  }
  if (typeof first === "string" && /^[^:]*\.pem$/.test(first)) {
    throw new TypeError(`${first} is not a valid endpoint: write connect({ file: ${JSON.stringify(first)} })`);
  }
  const options = second as ConnectOptions;
  return storeAt(first as string, options.file === undefined ? null : new ClientFileSource(options.file), options);
}

/**
 * True if `given` is an object that has only known options. Other etcd clients accept the endpoints as an option, and
 * such an option must not be silently ignored here.
 */
function isOptions(given: unknown): boolean {
  const isRecord = Object.prototype.toString.call(given) === "[object Object]";
  return isRecord && Object.keys(given as object).every((name) => Object.hasOwn(OPTIONS, name));
}

function storeAt(
  endpoints: string | readonly string[],
  source: ClientFileSource | null,
  options: ConnectOptions,
): Store {
  const { namespace = "", user, password = "", timeout = TIMEOUT, discover = true } = options;
  const tls = source === null ? options.tls : (): TlsOptions => source.tls(options.tls);
  const cluster = new Cluster(nodePlatform(tls, options.program), {
    // As in etcdctl, TLS options imply https.
    endpoints: readEndpoints(endpoints, tls === undefined ? "http" : "https"),
    user: user === undefined ? null : { name: user, password },
    discovers: discover,
    prefersNear: options.near,
    timeoutMs: durationMs(timeout, "timeout"),
    refusedMs: options.timeout === undefined ? REFUSED_MS : undefined,
  });
  return storeOn(cluster, namespace, boundOf(options));
}
