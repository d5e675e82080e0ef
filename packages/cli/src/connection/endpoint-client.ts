/**
 * A gRPC client for a single endpoint, with a timeout for each call. `cluster status` creates one for every endpoint
 * that it is given or discovers.
 */

import { connect, isIP } from "node:net";
import type { TLSSocket } from "node:tls";
import { CERTIFICATE_REFUSED, HISTORY, KNOWS_UNFIT, UNFIT_EXPLANATION } from "@quorate/api";
import type { Init } from "@quorate/api/messages";
import { isUnfit, type Method, messageOf, methods } from "@quorate/client/cluster";
import { nodePlatform } from "@quorate/client/machine";
import { CLIENT_PORT_CLOSED } from "@quorate/health";
import type { ClientTls } from "@quorate/host/tls/client-tls";
import { afterRunning, type Clock, type Timers, withoutUrlPasswords } from "@quorate/platform";
import type { Metadata, RpcClient } from "@quorate/rpc";
import { asInClientFile } from "../session/client-file-precedence.ts";
import { CHOICE_MS, clientOfBestAddress } from "./address-choice.ts";

export interface Address {
  readonly host: string;
  readonly port: number;
  readonly isTls: boolean;
}

export interface Credentials {
  readonly tls: Pick<ClientTls, "connect">;
  readonly user: { readonly name: string; readonly password: string } | undefined;
  /** The endpoints of the client file, if one is used; see {@link asInClientFile}. */
  readonly fileEndpoints?: readonly string[];
}

/** Thrown for text that is not a valid client endpoint. */
export class BadAddress extends Error {
  readonly kind = "BadAddress";
}

const DEFAULT_PORT = 2379;

/** Begins the error message for a running member whose login has failed without a verdict on the password. */
export const LOGIN_INCOMPLETE = "it is running, but the login did not complete";
/** The cause that follows {@link LOGIN_INCOMPLETE} if the member itself says so. A login is a Raft log entry. */
const NO_LEADER = "it has no leader";
/** The cause that follows {@link LOGIN_INCOMPLETE} at an unfit member. */
const UNFIT = "it is unfit, and sends clients to the other members";
const LOGIN_OBSTACLES: ReadonlyMap<string, string> = new Map([
  ["etcdserver: no leader", NO_LEADER],
  [UNFIT_EXPLANATION, UNFIT],
]);
/** An unfit member refuses a login at once, so this only has to cover a round trip. */
const REDIRECT_MS = 500;
/** The timeout of the second login at a member that has a leader. It allows for a queue of password checks. */
const PATIENT_LOGIN_MS = 15_000;
const REQUIRE_LEADER: Metadata = [["hasleader", "true"]];
/** Matches the errors of a call without an auth token that a login might have prevented. */
const NEEDS_LOGIN = /user name is empty|permission denied|user name not found/;

/** Maps connection errors of running members (firewall, TLS, authentication) to advice for the user. */
const ADVICE: readonly (readonly [RegExp, string])[] = [
  [
    new RegExp(`${LOGIN_INCOMPLETE}: ${NO_LEADER}`),
    'A login needs a leader. On the machine of a member, "quorate cluster status --data-dir DIR" says without one why there is none',
  ],
  [
    new RegExp(`${LOGIN_INCOMPLETE}: ${UNFIT}`),
    "Add another member to --endpoints. This member's /readyz names the cause without a login",
  ],
  [
    new RegExp(LOGIN_INCOMPLETE),
    "Its machine may be busy, or many clients may be logging in: try again, or give a client certificate instead of a password",
  ],
  [
    new RegExp(CLIENT_PORT_CLOSED),
    "Open its client port to this machine: check the firewall, and its --listen-client-urls and --advertise-client-urls",
  ],
  [
    new RegExp(`${CERTIFICATE_REFUSED}.*revoked`),
    'On the machine of a voter, "quorate cluster client NAME" issues a new client file',
  ],
  [/--open-loopback-port/, "The member runs, and refuses this user"],
  [/user name is empty/, "The cluster requires authentication: give --user NAME:PASSWORD"],
  [/authentication failed|permission denied|invalid auth token/, "This user, or its password, is not known there"],
  [
    /signed by unknown authority/,
    "Give the CA that signed its certificate with --cacert FILE, or a --client-file, or a member's directory in ETCD_DATA_DIR",
  ],
  [
    /x509: (certificate is (not )?valid for|cannot validate)/,
    "Its certificate must name the address at which it is asked, which is the one that it advertises; a member with --address takes further addresses with --certificate-names",
  ],
  [
    /x509: certificate has expired or is not yet valid: current time \S+ is before/,
    'Its certificate, or our copy of the CA certificate, is not yet valid: check the clock here, then run "quorate cluster certificates"',
  ],
  [
    /x509: certificate has expired/,
    "Clients reject it as well: renew the certificate. The member reloads the file automatically",
  ],
  [
    /alert (number|certificate)|certificate required|bad certificate/,
    "It requires a client certificate: give --cert FILE and --key FILE",
  ],
];

/**
 * Returns the advice for a connection error. Returns undefined if the member is simply unreachable, because other
 * credentials would not help then.
 */
export function adviceFor(problem: string): string | undefined {
  return ADVICE.find(([of]) => of.test(problem))?.[1];
}

/**
 * Parses `host:port`, `http://host:port` or `https://host:port`. `isTls` applies if there is no scheme. Throws
 * {@link BadAddress}.
 */
export function parseAddress(text: string, isTls: boolean): Address {
  let url: URL;
  try {
    url = new URL(text.includes("://") ? text : `${isTls ? "https" : "http"}://${text}`);
  } catch (error) {
    throw new BadAddress(
      `${JSON.stringify(withoutUrlPasswords(text))} is no endpoint; one is host:port, http://... or https://...`,
      {
        cause: error,
      },
    );
  }
  if (url.protocol !== "http:" && url.protocol !== "https:") {
    throw new BadAddress(`${JSON.stringify(withoutUrlPasswords(text))}: only http and https endpoints can be asked`);
  }
  const hasTls = url.protocol === "https:";
  // `URL` drops a port that is the default of its scheme.
  const isImplied = url.port === "" && text.endsWith(hasTls ? ":443" : ":80");
  const port = url.port !== "" ? Number(url.port) : isImplied ? (hasTls ? 443 : 80) : DEFAULT_PORT;
  return { host: url.hostname.replace(/^\[(.*)\]$/, "$1"), port, isTls: hasTls };
}

/** Formats an address as `host:port`, the form that etcdctl prints and accepts. */
export function addressText({ host, port }: Address): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

function machineTime(): Clock & Timers {
  const { clock, timers } = nodePlatform();
  return { ...clock, ...timers };
}

export class Endpoint {
  readonly text: string;
  /** The number of connection attempts so far. */
  connectionCount = 0;
  /** The expiry time of the certificate that the member last presented; null before a handshake, and without TLS. */
  certificateUntilMs: number | null = null;
  /** True once the member has refused a call because it is unfit. */
  hasRedirected = false;
  /** The name of the member's history, from its last response to Status; "" if it has given none. */
  history = "";
  readonly #client: RpcClient;
  readonly #time: Clock & Timers;
  readonly #user: Credentials["user"];
  readonly #timeoutMs: number;
  readonly #choiceMs: number;
  readonly #hasBorrowedSession: boolean;
  #session: Promise<Metadata> | null;
  #hasRetriedLogin = false;
  #connectProblem: string | null = null;

  /**
   * Creates the client. The connection is opened by the first call. `timeoutMs` limits each call, including the time to
   * connect, but not the time to choose among the addresses of a name. `session` supplies an auth token from another
   * endpoint of the same cluster; a learner needs that, because it cannot issue tokens.
   */
  constructor(
    address: Address,
    credentials: Credentials,
    timeoutMs: number,
    session: Promise<Metadata> | null = null,
    time: Clock & Timers = machineTime(),
  ) {
    this.#time = time;
    this.#session = session;
    this.#hasBorrowedSession = session !== null;
    this.text = addressText(address);
    this.#user = credentials.user;
    this.#timeoutMs = timeoutMs;
    const { host, port } = address;
    const isTls =
      address.isTls || asInClientFile(`http://${this.text}`, credentials.fileEndpoints).startsWith("https:");
    this.#choiceMs = isIP(host) === 0 ? CHOICE_MS : 0;
    const scheme = isTls ? "https" : "http";
    const options = { authority: this.text, userAgent: "quorate cluster", scheme, clock: time, timers: time } as const;
    this.#client = clientOfBestAddress(options, (lookup, isProbe) => {
      const to = { host, port, noDelay: true, ...lookup };
      const socket = isTls ? credentials.tls.connect(to) : connect(to);
      if (isProbe) return socket;
      this.connectionCount++;
      socket.prependOnceListener("secureConnect", () => {
        this.certificateUntilMs = Date.parse((socket as TLSSocket).getPeerCertificate().valid_to) || null;
      });
      socket.on("error", (error) => {
        this.#connectProblem = problemOf(error);
      });
      return socket;
    });
  }

  /** Makes a unary RPC. Rejects with an Error whose message is meant for the user. */
  async call<Request extends object, Response extends object>(
    method: Method<Request, Response>,
    request: Init<Request>,
  ): Promise<Response> {
    const session = await this.session().catch((error: Error) => {
      if (!isInconclusive(error)) throw error;
      return null;
    });
    if (session !== null) return this.#call(method, request, session);
    // A login is impossible without a quorum, so try the call without an auth token: a client certificate still
    // authenticates it.
    return this.#call(method, request, []).catch(async (error: Error) => {
      if (!NEEDS_LOGIN.test(error.message)) throw error;
      return this.#call(method, request, await this.#retriedSession());
    });
  }

  /**
   * Returns the error of a call, or a better one if it timed out at an unfit member. A member holds back a call until it
   * has applied the login behind its auth token, so only a login of its own tells an unfit member from a dead one.
   */
  async explain(error: Error): Promise<Error> {
    if (!this.#hasBorrowedSession || !isTimeout(error)) return error;

    await Promise.allSettled([this.#logIn(REDIRECT_MS)]);
    return this.hasRedirected ? new Error(`${LOGIN_INCOMPLETE}: ${UNFIT}`, { cause: error }) : error;
  }

  close(): void {
    this.#client.close();
  }

  /**
   * Resolves with the metadata for every call: the user's auth token, which the first call obtains. Rejects as
   * {@link call} does.
   */
  session(): Promise<Metadata> {
    this.#session ??= this.#logIn(this.#timeoutMs);
    return this.#session;
  }

  /**
   * Logs in once more, at a member that is known to run. The first login has the short timeout of every call, so that a
   * silent host costs no more than that.
   */
  #retriedSession(): Promise<Metadata> {
    if (!this.#hasRetriedLogin) this.#session = this.#logIn(PATIENT_LOGIN_MS, REQUIRE_LEADER);
    this.#hasRetriedLogin = true;
    return this.session().catch((cause: Error) => {
      if (!isInconclusive(cause)) throw cause;
      const why = LOGIN_OBSTACLES.get(cause.message) ?? cause.message;
      throw new Error(`${LOGIN_INCOMPLETE}: ${why}`, { cause });
    });
  }

  async #logIn(timeoutMs: number, metadata: Metadata = []): Promise<Metadata> {
    if (this.#user === undefined) return [];
    const { token } = await this.#call(methods.authenticate, this.#user, metadata, timeoutMs);
    return [["token", token]];
  }

  /**
   * Makes a call. A read is sent once more if it has timed out while this process was paused, as on a frozen virtual
   * machine, because that timeout says nothing about the member.
   */
  async #call<Request extends object, Response extends object>(
    method: Method<Request, Response>,
    request: Init<Request>,
    metadata: Metadata,
    timeoutMs: number = this.#timeoutMs,
  ): Promise<Response> {
    let hasWaited = false;
    const halfTime = afterRunning(this.#time, timeoutMs / 2, () => {
      hasWaited = true;
    });
    try {
      return await this.#send(method, request, metadata, timeoutMs);
    } catch (error) {
      if (hasWaited || method.isWrite || !isTimeout(error as Error)) throw error;
      return await this.#send(method, request, metadata, timeoutMs);
    } finally {
      halfTime.cancel();
    }
  }

  #send<Request extends object, Response extends object>(
    method: Method<Request, Response>,
    request: Init<Request>,
    metadata: Metadata,
    timeoutMs: number,
  ): Promise<Response> {
    const deadlineMs = this.#time.monotonicMs() + this.#choiceMs + timeoutMs;
    return new Promise((resolve, reject) => {
      const message = method.request.encode(request);
      const options = { deadlineMs, metadata: [...metadata, [KNOWS_UNFIT, "true"] as const] };
      const call = this.#client.unary(method.path, message, options, (error, response) => {
        if (error !== null) {
          if (isUnfit(error)) this.hasRedirected = true;
          const text = isTimeout(error)
            ? `no answer within ${timeoutMs / 1000} s`
            : (this.#connectProblem ?? messageOf(error));
          reject(new Error(text, { cause: error }));
          return;
        }
        this.history = call.headers?.get(HISTORY) ?? this.history;
        try {
          resolve(method.response.decode(response!, 0, response!.length));
        } catch (problem) {
          reject(new Error(`an answer that cannot be read: ${(problem as Error).message}`, { cause: problem }));
        }
      });
    });
  }
}

/** True if a login has timed out, or the member has failed it for another reason than the user or the password. */
function isInconclusive(error: Error): boolean {
  if (isTimeout(error) || isUnfit(error.cause)) return true;
  return error.message.startsWith("etcdserver: ") && adviceFor(error.message) === undefined;
}

/** True if `error`, from the RPC client or wrapped by {@link Endpoint.call}, is a timeout. */
export function isTimeout({ message, cause }: Error): boolean {
  return message === "context deadline exceeded" || (cause instanceof Error && isTimeout(cause));
}

/**
 * Returns a short message for a socket error. OpenSSL's errors look like `40BD2CFE:error:0A00045C:SSL
 * routines:ssl3_read_bytes:tlsv13 alert certificate required:...`.
 */
export function problemOf({ message, code }: NodeJS.ErrnoException): string | null {
  const reason = /:SSL routines:[^:]*:([^:]+):/.exec(message)?.[1];
  if (reason !== undefined) return `tls: ${reason}`;
  return message === "" ? (code ?? null) : message;
}
