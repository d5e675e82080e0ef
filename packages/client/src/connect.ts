/** Joins the rooms of this package for a program. */
import { Cluster } from "./cluster/cluster.ts";
import { readEndpoints } from "./cluster/endpoints.ts";
import { boundOf, type Duration, durationMs } from "./keys/options.ts";
import { CLIENT_FILE_VARIABLE, ClientFileSource, clientFileIn } from "./machine/client-file.ts";
import { nodePlatform, type TlsOptions } from "./machine/node-platform.ts";
import { type Store, storeOn } from "./store.ts";

export interface ConnectOptions {
  /**
   * What `quorate cluster client` has written, by its path or as its contents: the members' addresses, their authority, and this
   * program's certificate. Addresses and `tls` that are given beside it come first. The certificate is read again for each connection,
   * so it can be renewed while the program runs.
   */
  readonly file?: string | Uint8Array | undefined;
  /** A prefix that all keys of this program have, and that it never sees, such as "app/". */
  readonly namespace?: string | undefined;
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  /** For https:// endpoints, and those without http:// or https://. */
  readonly tls?: TlsOptions | undefined;
  /**
   * How long a call may take that does not say. Default: "10s", and two to three seconds as long as no member was ever reached and every
   * address refuses the connection.
   */
  readonly timeout?: Duration | undefined;
  /** Learn from the cluster which members it has, beside those given. Default: true. */
  readonly discover?: boolean | undefined;
  /**
   * Use the member or observer with the shortest round trip that can serve, and look again now and then. Reads then never go back
   * behind a revision that this client has read or written. Default: false, and any member is used for as long as it serves.
   */
  readonly near?: boolean | undefined;
  /** For reads, watches and replicas that have none. Transactions, `update` and the reads of recipes stay current. Default: none. */
  readonly maxAge?: Duration | undefined;
  /** As `maxAge`: the least revision of the store that they see. Default: none. */
  readonly minReadRevision?: number | undefined;
  /** The name under which `quorate top` shows this program. Default: that of its script. */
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
/** A member that is just being restarted listens again sooner. */
const REFUSED_MS = 2_000;

/**
 * A client of the cluster of a client file: `file`, or else the one that the variable QUORATE_CLIENT_FILE names. It connects with the
 * first call. Throws TypeError if the file cannot be used, or its certificate has ended.
 *
 * @example
 * const store = connect({ file: "app.pem" });
 */
export function connect(options?: ConnectOptions): Store;
/**
 * A client of a cluster, by the addresses of one or several members: "http://localhost:2379", or "https://a,b,c:2379". It connects
 * with the first call.
 *
 * @example
 * const store = connect("http://localhost:2379", { namespace: "app/" });
 * await store.put("greeting", "hello");
 */
export function connect(endpoints: string | readonly string[], options?: ConnectOptions): Store;
export function connect(...given: readonly unknown[]): Store {
  const [first, second = {}] = given;
  // Addresses from a variable that is not set are a mistake, and must not lead to the cluster of another variable.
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
    throw new TypeError(`${first} is no address of a member: write connect({ file: ${JSON.stringify(first)} })`);
  }
  const options = second as ConnectOptions;
  return storeAt(first as string, options.file === undefined ? null : new ClientFileSource(options.file), options);
}

/** Other clients take addresses among their options, under names of their own, which must not be overlooked. */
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
    // As etcdctl does: who says whom to trust means TLS.
    endpoints: readEndpoints(endpoints, tls === undefined ? "http" : "https"),
    user: user === undefined ? null : { name: user, password },
    discovers: discover,
    prefersNear: options.near,
    timeoutMs: durationMs(timeout, "timeout"),
    refusedMs: options.timeout === undefined ? REFUSED_MS : undefined,
  });
  return storeOn(cluster, namespace, boundOf(options));
}
