/** The entry point: `connect` builds a client from its options. */
import { Cluster } from "./cluster/cluster.ts";
import { readEndpoints } from "./cluster/endpoints.ts";
import { boundOf, type Duration, durationMs } from "./keys/options.ts";
import { checkOptions, type OptionNames } from "./keys/unknown-options.ts";
import { CLIENT_FILE_VARIABLE, ClientFileSource, clientFileIn } from "./machine/client-file.ts";
import { nodePlatform, type TlsOptions } from "./machine/node-platform.ts";
import { type Store, storeOn } from "./store.ts";

/** The options of {@link connect}: credentials, a namespace, and the defaults of all calls. */
export interface ConnectOptions {
  /**
   * A client file (credentials bundle) from `quorate cluster client`, as a path or as its contents. It holds the
   * endpoints, the CA certificate and this program's certificate. Explicit endpoints and `tls` take precedence. The
   * file is reread for each connection, so the certificate can be renewed while the program runs.
   */
  readonly file?: string | Uint8Array | undefined;
  /** A prefix, such as "app/", that is added to every key and removed from every result. */
  readonly namespace?: string | undefined;
  /** The user to log in as, if authentication is enabled. */
  readonly user?: string | undefined;
  /** The password of `user`. */
  readonly password?: string | undefined;
  /** TLS options for https:// endpoints. With them, an endpoint without a scheme means https://. */
  readonly tls?: TlsOptions | undefined;
  /**
   * The default timeout of a call. Default: "10s"; but calls fail after two to three seconds if no member was ever
   * reached and every endpoint refuses the connection. Set it to wait for a server that is still starting, also when a
   * replica or a watched service opens.
   */
  readonly timeout?: Duration | undefined;
  /**
   * Discover further endpoints from the cluster's member list, which the client refreshes every five seconds. Default:
   * true.
   *
   * Two clusters that were started with the same flags have the same IDs. So the client grants a lease without keys,
   * and uses a discovered member only if it knows that lease. The lease expires two minutes after its last renewal. It
   * is replaced every ten minutes, so only a cluster restored from a more recent backup can be mistaken for this one.
   * There is no lease if there is no other member to discover.
   *
   * A client that is partitioned for longer than the lease's TTL, or that cannot get a lease because the database is
   * full, uses only the configured endpoints. Those are always trusted, even if they lead to another store later. A
   * loopback address that a remote member advertises is never used.
   */
  readonly discover?: boolean | undefined;
  /**
   * If true, the client uses the available member or observer with the lowest latency. Default: false, which uses any
   * member until it fails.
   *
   * The client switches for a gain of at least 25 % and 2 ms. It measures again at intervals that grow to about a
   * minute, so it returns to a recovered member. Reads are monotonic: none returns a revision older than one that this
   * client has read, written or watched, unless a backup was restored.
   *
   * Observers are not in the member list, so give their endpoints to `connect`. Without `maxAge`, the client does not
   * leave an observer that merely lags. A client that was given only an observer discovers the voters and fails over to
   * one, unless `discover` is false. Without `near`, it then stays there.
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

const TLS_OPTIONS: OptionNames<TlsOptions> = {
  ca: true,
  cert: true,
  key: true,
  passphrase: true,
  serverName: true,
  insecureSkipVerify: true,
};

const OPTIONS: OptionNames<ConnectOptions> = {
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
 * Creates a client of a Quorate or etcd cluster. The first call opens the connection.
 *
 * Without endpoints, as in `connect({ file: "app.pem" })`, the client uses a client file (a bundle of endpoints and
 * certificates): the option `file`, or else the file named by the environment variable QUORATE_CLIENT_FILE. Throws
 * TypeError if the file is unusable or its certificate has expired.
 */
export function connect(options?: ConnectOptions): Store;
/**
 * Creates a client from the endpoints of one or more members: "http://localhost:2379", or "https://a,b,c:2379". The
 * first call opens the connection.
 *
 * A name may resolve to several members, as a headless Service does. The client tries each of its addresses, resolves
 * it again whenever it looks for a member, and verifies certificates against the name. While DNS does not answer, it uses
 * the addresses that it knew.
 *
 * @example
 * ```ts
 * const app = connect("http://localhost:2379", { namespace: "app/" });
 * await app.put("greeting", "hello"); // writes the key "app/greeting"
 * await app.close();
 * ```
 */
export function connect(endpoints: string | readonly string[], options?: ConnectOptions): Store;
export function connect(...given: readonly unknown[]): Store {
  const [first, second = {}] = given;
  checkOptions("connect()", isRecord(first) ? first : second, OPTIONS);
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
  return isRecord(given) && Object.keys(given).every((name) => Object.hasOwn(OPTIONS, name));
}

function isRecord(given: unknown): given is object {
  return Object.prototype.toString.call(given) === "[object Object]";
}

function storeAt(
  endpoints: string | readonly string[],
  source: ClientFileSource | null,
  options: ConnectOptions,
): Store {
  const { namespace = "", user, password = "", timeout = TIMEOUT, discover = true } = options;
  checkOptions("tls of connect()", options.tls, TLS_OPTIONS);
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
