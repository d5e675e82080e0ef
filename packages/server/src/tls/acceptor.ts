/**
 * Makes the server's side of TLS handshakes for one listener. It takes a socket whose first bytes are a handshake, and
 * returns a TLS socket whose certificate has been checked, or logs who was turned away and why (etcd's "rejected
 * connection on ..."). Every TLS connection to a member comes through here.
 *
 * Clients resume sessions by tickets. All listeners of one {@link Credentials} share the key of the tickets, so that a
 * client can resume at any of them. The key changes with the files (credentials.ts).
 */
import type { Socket } from "node:net";
import type { SecureContext, TLSSocket } from "node:tls";
import { addressText } from "@quorate/certificates";
import { shownBy } from "@quorate/certificates/machine";
import type { Clock, Log, Timers } from "@quorate/platform";
import { type HttpHandler, RpcServer } from "@quorate/rpc";
import { remoteOf } from "../system/sockets.ts";
import { checkAccepted, NO_CERTIFICATE, type Rejection, type Resolver } from "./certificate-verification.ts";
import type { Credentials, LoadedFiles } from "./credentials.ts";
import { causeOf } from "./pem-files.ts";

export interface TlsAcceptorOptions {
  /** The kind of port. On a client port handshakes begin one a turn, on a peer port at once. */
  readonly endpoint: "client" | "peer";
  /** The protocols offered above TLS (ALPN), in order of preference. Clients that do not negotiate may speak any. */
  readonly protocols: readonly string[];
  /** How long a handshake may take. */
  readonly handshakeMs: number;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  /** Default: the machine's resolver. */
  readonly resolver?: Resolver;
  /**
   * Tells a client that speaks HTTP/1.1 why it is refused, and closes the connection. Default: the connection is closed, if
   * there was no certificate with an alert of TLS.
   */
  readonly explainRejection?: (secure: TLSSocket, error: string) => void;
  /** Those without a certificate are expected, and not worth a warning. Default false. */
  readonly expectsJoiningMembers?: boolean;
}

/** What the listener knows of a client before the handshake. */
interface PendingClient {
  /** Called when the handshake's turn has come, from when on the client can go on. Default: nothing. */
  begins?(): void;
  /** It may speak HTTP/1.1, and so is no gRPC client. Default false. */
  readonly maySpeakHttp1?: boolean;
}

export class TlsAcceptor {
  readonly #credentials: Credentials;
  readonly #options: TlsAcceptorOptions;
  readonly #queue: HandshakeQueue;
  /** Replaced when the files change; handshakes under way keep theirs. */
  #current: { readonly files: LoadedFiles; readonly context: SecureContext } | null = null;

  /** `credentials` must have a certificate for the server to show. */
  constructor(credentials: Credentials, options: TlsAcceptorOptions) {
    this.#credentials = credentials;
    this.#options = options;
    this.#queue = new HandshakeQueue((begin) => options.timers.nextTurn(begin));
  }

  /**
   * Takes over a paused socket. Calls `accepted` with the TLS socket once its client has been let in; otherwise the
   * socket is closed.
   */
  accept(socket: Socket, accepted: (secure: TLSSocket) => void, client: PendingClient = {}): void {
    const begin = (): void => {
      if (socket.destroyed) return;
      client.begins?.();
      this.#begin(socket, accepted, client.maySpeakHttp1 === true ? this.#options.explainRejection : undefined);
    };
    // Members are few, and no client can be served before they have reached each other.
    if (this.#options.endpoint === "peer") begin();
    else this.#queue.add(begin);
  }

  #begin(
    socket: Socket,
    accepted: (secure: TLSSocket) => void,
    explainRejection: TlsAcceptorOptions["explainRejection"],
  ): void {
    const { TLSSocket } = process.getBuiltinModule("node:tls");
    const { protocols, handshakeMs, clock } = this.#options;
    const { config } = this.#credentials;
    const files = this.#credentials.current();
    // Taken now, because a closed socket no longer knows its remote address.
    const remote = remoteOf({ socket });
    // A tls.Server would drop the intermediate certificates before we could look at them (nodejs/node#65579).
    const options = {
      isServer: true,
      secureContext: this.#contextOf(files),
      requestCert: config.requireClientCertificate,
      // OpenSSL refuses clients that show no certificate, unless they can be told why. A certificate that is shown is
      // judged by certificate-verification.ts instead.
      rejectUnauthorized: config.requireClientCertificate && explainRejection === undefined,
      ALPNProtocols: [...protocols],
      handshakeTimeout: handshakeMs,
    };
    const secure = new TLSSocket(socket, options);
    // The context forbids it as well, and credentials.ts says why.
    secure.disableRenegotiation();
    let isOver = false;
    const reject = (rejection: Rejection, level: "debug" | "warn" = "warn"): void => {
      if (isOver) return;
      isOver = true;
      this.#log(remote, secure, rejection, level);
    };
    const fail = (error: NodeJS.ErrnoException): void => {
      const isCertificateMissing = error.code === "ERR_SSL_PEER_DID_NOT_RETURN_A_CERTIFICATE";
      reject({ error: isCertificateMissing ? NO_CERTIFICATE : causeOf(error), names: null });
      secure.destroy(error);
    };
    secure.on("error", fail);
    // Without a tls.Server, OpenSSL's errors and a handshake's timeout are emitted under this name.
    secure.on("_tlsError", fail);
    // Port scans and health checks close the connection without a word, and would fill the log.
    secure.once("close", () => reject({ error: "EOF", names: null }, "debug"));
    secure.once("secure", () => {
      const resolver = this.#options.resolver ?? process.getBuiltinModule("node:dns/promises");
      const about = { config, files, wallMs: clock.wallMs(), resolver };
      checkAccepted(secure, shownBy(secure), about, (rejection) => {
        if (rejection !== null) {
          const isJoiningMember = this.#options.expectsJoiningMembers === true && rejection.error === NO_CERTIFICATE;
          reject(rejection, isJoiningMember ? "debug" : "warn");
          if (explainRejection === undefined || secure.destroyed) secure.destroy();
          else explainRejection(secure, rejection.error);
          return;
        }
        if (isOver) return;
        isOver = true;
        if (!secure.destroyed) accepted(secure);
      });
    });
  }

  #contextOf(files: LoadedFiles): SecureContext {
    if (this.#current?.files !== files) {
      const { createSecureContext } = process.getBuiltinModule("node:tls");
      this.#current = { files, context: createSecureContext(files.serverOptions!) };
    }
    return this.#current.context;
  }

  #log(remote: string, secure: TLSSocket, { error, names }: Rejection, level: "debug" | "warn"): void {
    const { endpoint, log } = this.#options;
    // `names` is null for a certificate that is not trusted: its names could fill the log, 88 KB
    // at a time. etcd omits them, too.
    const presented =
      names === null ? {} : { "ip-addresses": names.addresses.map(addressText), "dns-names": names.hosts };
    log[level](`rejected connection on ${endpoint} endpoint`, {
      "remote-addr": remote,
      "server-name": secure.servername || "",
      ...presented,
      error,
    });
  }
}

/**
 * Begins one TLS handshake in each turn of the event loop. A handshake costs a signature, about a
 * millisecond. After a restart thousands of clients connect at once, and neither heartbeats nor connected
 * clients may have to wait for all of them.
 */
export class HandshakeQueue {
  readonly #nextTurn: (run: () => void) => void;
  readonly #turn: () => void = () => this.#beginOne();
  /** Handshakes in the order they came. Those before `#at` have begun; new ones are added to `#later`. */
  #batch: (() => void)[] = [];
  #at = 0;
  #later: (() => void)[] = [];
  #isTurnSet = false;

  /** `nextTurn` calls back in the next turn of the event loop. */
  constructor(nextTurn: (run: () => void) => void) {
    this.#nextTurn = nextTurn;
  }

  /** Calls `begin` in one of the next turns, in order. It must not throw. */
  add(begin: () => void): void {
    this.#later.push(begin);
    this.#setTurn();
  }

  #setTurn(): void {
    if (this.#isTurnSet) return;
    this.#isTurnSet = true;
    this.#nextTurn(this.#turn);
  }

  #beginOne(): void {
    this.#isTurnSet = false;
    if (this.#at === this.#batch.length) {
      this.#batch = this.#later;
      this.#at = 0;
      this.#later = [];
    }
    const begin = this.#batch[this.#at++]!;
    if (this.#at < this.#batch.length || this.#later.length > 0) this.#setTurn();
    begin();
  }
}

/** How long the client may take to ask, and to read the answer. */
const REJECTION_TIMEOUT_MS = 5000;
const NOTHING_RECEIVED = Buffer.alloc(0);
const CERTIFICATE_REQUIRED = "this server asks for a client certificate; with curl: --cert FILE --key FILE\n";

interface RejectedClientDeps {
  readonly clock: Clock;
  readonly timers: Timers;
}

/**
 * Tells a client over HTTP why its certificate is refused. TLS has alerts for that, and they get lost: over TLS 1.3 a client has
 * finished its handshake, and sent its request, before the server sees its certificate. Closing a connection on which a request has
 * not been read resets it, and then many clients report the reset and not the alert. Node sends an alert only if there is no
 * certificate at all.
 *
 * Nothing of the member can be reached from here: whatever is asked gets the same answer, by a server without any methods.
 *
 * Answers the client's first request with status 403 and `error`, why it was refused, and closes the connection.
 */
export function explainRejection(secure: TLSSocket, error: string, { clock, timers }: RejectedClientDeps): void {
  const body = error === NO_CERTIFICATE ? CERTIFICATE_REQUIRED : `certificate refused: ${error}\n`;
  const headers = { "content-type": "text/plain; charset=utf-8", "x-content-type-options": "nosniff" };
  const answer: HttpHandler = (exchange) => {
    server.drain(REJECTION_TIMEOUT_MS, () => {});
    exchange.respond(403, headers, body);
  };
  const server = new RpcServer({ methods: new Map(), clock, timers, plainHandler: answer });
  const timer = timers.after(REJECTION_TIMEOUT_MS, () => secure.destroy());
  secure.once("close", () => timer.cancel());
  if (secure.alpnProtocol === "h2") server.accept(secure, NOTHING_RECEIVED, { isTls: true, traffic: "http" });
  else server.acceptHttp1(secure, NOTHING_RECEIVED, { isTls: true, headMs: REJECTION_TIMEOUT_MS, handler: answer });
}
