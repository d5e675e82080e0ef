/**
 * A client of one endpoint of a cluster, with a time limit for each call. `cluster status` makes one for every endpoint that
 * it is given or finds.
 */
import { connect } from "node:net";
import type { TLSSocket } from "node:tls";
import { AuthenticateRequest, AuthenticateResponse, type Init, type MessageType } from "@quorate/api/messages";
import { CLIENT_PORT_CLOSED } from "@quorate/health";
import type { Clock, Timers } from "@quorate/platform";
import { type Metadata, RpcClient } from "@quorate/rpc";
import type { ClientTls } from "@quorate/server/client-tls";

export interface Address {
  readonly host: string;
  readonly port: number;
  readonly isTls: boolean;
}

export interface Credentials {
  readonly tls: Pick<ClientTls, "connect">;
  readonly user: { readonly name: string; readonly password: string } | undefined;
}

/** The text is not an endpoint that a client could connect to. */
export class BadAddress extends Error {
  readonly kind = "BadAddress";
}

const DEFAULT_PORT = 2379;

/** The problem of a member that runs while nobody can log in, because a log-in is an entry of the log. */
export const LOGIN_TIMED_OUT = "it is running, but the login timed out";

/** Problems of members that run but were asked in the wrong way, and what to do then. */
const ADVICE: readonly (readonly [RegExp, string])[] = [
  [
    new RegExp(CLIENT_PORT_CLOSED),
    "Open its client port to this machine: check the firewall, and its --listen-client-urls and --advertise-client-urls",
  ],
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

/** Undefined: the member does not answer, whoever asks. */
export function adviceFor(problem: string): string | undefined {
  return ADVICE.find(([of]) => of.test(problem))?.[1];
}

/** `host:port`, `http://host:port` or `https://host:port`. Without a scheme `isTls` decides. Throws {@link BadAddress}. */
export function parseAddress(text: string, isTls: boolean): Address {
  let url: URL;
  try {
    url = new URL(text.includes("://") ? text : `${isTls ? "https" : "http"}://${text}`);
  } catch (error) {
    throw new BadAddress(`${JSON.stringify(text)} is no endpoint; one is host:port, http://... or https://...`, {
      cause: error,
    });
  }
  if (url.protocol !== "http:" && url.protocol !== "https:") {
    throw new BadAddress(`${JSON.stringify(text)}: only http and https endpoints can be asked`);
  }
  const hasTls = url.protocol === "https:";
  // URL drops a port that is its scheme's default.
  const isImplied = url.port === "" && text.endsWith(hasTls ? ":443" : ":80");
  const port = url.port !== "" ? Number(url.port) : isImplied ? (hasTls ? 443 : 80) : DEFAULT_PORT;
  return { host: url.hostname.replace(/^\[(.*)\]$/, "$1"), port, isTls: hasTls };
}

/** `host:port`, as etcdctl prints and takes it. */
export function addressText({ host, port }: Address): string {
  return host.includes(":") ? `[${host}]:${port}` : `${host}:${port}`;
}

const clock: Clock = { monotonicMs: () => performance.now(), wallMs: () => Date.now() };
const timers: Timers = {
  after(delayMs, fire) {
    const handle = setTimeout(fire, delayMs);
    return { cancel: () => clearTimeout(handle) };
  },
  nextTurn: (run) => void setImmediate(run),
};

export class Endpoint {
  readonly text: string;
  /** How often it has connected, or tried to. */
  connectionCount = 0;
  /** When the certificate that the member has shown last ends; null before a handshake, and without TLS. */
  certificateUntilMs: number | null = null;
  readonly #client: RpcClient;
  readonly #user: Credentials["user"];
  readonly #timeoutMs: number;
  #session: Promise<Metadata> | null;
  #connectProblem: string | null = null;

  /**
   * Connects with the first call. `timeoutMs`: how long each call may take, connecting included. `session`: that of another
   * endpoint of the same cluster, whose token is valid here as well; a learner cannot issue one.
   */
  constructor(address: Address, credentials: Credentials, timeoutMs: number, session: Promise<Metadata> | null = null) {
    this.#session = session;
    this.text = addressText(address);
    this.#user = credentials.user;
    this.#timeoutMs = timeoutMs;
    const { host, port, isTls } = address;
    this.#client = new RpcClient({
      connect: () => {
        this.connectionCount++;
        const socket = isTls ? credentials.tls.connect({ host, port }) : connect({ host, port, noDelay: true });
        socket.prependOnceListener("secureConnect", () => {
          this.certificateUntilMs = Date.parse((socket as TLSSocket).getPeerCertificate().valid_to) || null;
        });
        socket.on("error", (error) => {
          this.#connectProblem = problemOf(error);
        });
        return socket;
      },
      authority: this.text,
      userAgent: "quorate cluster",
      scheme: isTls ? "https" : "http",
      clock,
      timers,
    });
  }

  /** Rejects with an Error whose message is meant for the user. */
  async call<Request extends object, Response extends object>(
    path: string,
    requestType: MessageType<Request>,
    responseType: MessageType<Response>,
    request: Init<Request>,
  ): Promise<Response> {
    const session = await this.session().catch((error: Error) => {
      if (!isTimeout(error)) throw error;
      return null;
    });
    if (session !== null) return this.#call(path, requestType, responseType, request, session);
    // Without a quorum nobody can log in, but whoever shows a certificate may ask. Others hear that a name is missing.
    return this.#call(path, requestType, responseType, request, []).catch((error: Error) => {
      throw error.message.includes("user name is empty") ? new Error(LOGIN_TIMED_OUT, { cause: error }) : error;
    });
  }

  close(): void {
    this.#client.close();
  }

  /** The metadata of every call: the user's token, which the first call asks for. Rejects as {@link call} does. */
  session(): Promise<Metadata> {
    const { name, password } = this.#user ?? { name: "", password: "" };
    this.#session ??=
      this.#user === undefined
        ? Promise.resolve([])
        : this.#call(
            "/etcdserverpb.Auth/Authenticate",
            AuthenticateRequest,
            AuthenticateResponse,
            { name, password },
            [],
          ).then(({ token }): Metadata => [["token", token]]);
    return this.#session;
  }

  #call<Request extends object, Response extends object>(
    path: string,
    requestType: MessageType<Request>,
    responseType: MessageType<Response>,
    request: Init<Request>,
    metadata: Metadata,
  ): Promise<Response> {
    const deadlineMs = clock.monotonicMs() + this.#timeoutMs;
    return new Promise((resolve, reject) => {
      this.#client.unary(path, requestType.encode(request), { deadlineMs, metadata }, (error, response) => {
        if (error !== null) {
          const text = isTimeout(error)
            ? `no answer within ${this.#timeoutMs / 1000} s`
            : (this.#connectProblem ?? error.message);
          reject(new Error(text, { cause: error }));
          return;
        }
        try {
          resolve(responseType.decode(response!, 0, response!.length));
        } catch (problem) {
          reject(new Error(`an answer that cannot be read: ${(problem as Error).message}`, { cause: problem }));
        }
      });
    });
  }
}

/** `error` is the client's, or what {@link Endpoint.call} has made of it. */
function isTimeout({ message, cause }: Error): boolean {
  return message === "context deadline exceeded" || (cause instanceof Error && isTimeout(cause));
}

/** OpenSSL's errors are lines such as `40BD2CFE:error:0A00045C:SSL routines:ssl3_read_bytes:tlsv13 alert certificate required:...`. */
function problemOf({ message, code }: NodeJS.ErrnoException): string | null {
  const reason = /:SSL routines:[^:]*:([^:]+):/.exec(message)?.[1];
  if (reason !== undefined) return `tls: ${reason}`;
  return message === "" ? (code ?? null) : message;
}
