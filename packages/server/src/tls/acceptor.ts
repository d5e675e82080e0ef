/**
 * Performs the server side of TLS handshakes for one listener. It takes a socket whose first bytes are a handshake, and
 * either yields a TLS socket with a verified client certificate, or logs the rejection and its reason (etcd's "rejected
 * connection on ..."). Every incoming TLS connection of a member passes through here.
 *
 * Clients resume sessions with tickets. All listeners of one {@link Credentials} share the ticket key, so a client can
 * resume at any of them. The key is rotated whenever the TLS files change (credentials.ts).
 */
import type { Socket } from "node:net";
import type { SecureContext, TLSSocket } from "node:tls";
import { addressText } from "@quorate/certificates";
import { remoteOf } from "@quorate/host/system/sockets";
import { type GateWait, REJECTED_LATER } from "@quorate/host/tls/certificate-gate";
import {
  checkAccepted,
  NO_CERTIFICATE,
  type Rejection,
  type Resolver,
} from "@quorate/host/tls/certificate-verification";
import type { Credentials, LoadedFiles } from "@quorate/host/tls/credentials";
import { causeOf } from "@quorate/host/tls/pem-files";
import type { Clock, Log, Timers } from "@quorate/platform";

export interface TlsAcceptorOptions {
  /**
   * The kind of port. A client port starts few handshakes per event-loop turn, and a peer port starts them immediately.
   */
  readonly endpoint: "client" | "peer";
  /** The ALPN protocols, in order of preference. Clients that do not use ALPN may speak any of them. */
  readonly protocols: readonly string[];
  /** The handshake timeout. */
  readonly handshakeMs: number;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  /** The DNS resolver. Default: the system's. */
  readonly resolver?: Resolver;
  /**
   * Sends a rejected client the reason, and closes the connection. It is called for clients that may speak HTTP/1.1, and
   * for all that the certificate registry rejects. Otherwise the connection is just closed, with a TLS alert if the
   * client sent no certificate.
   */
  readonly explainRejection?: (secure: TLSSocket, error: string, rejection: Rejection) => void;
  /** Takes over a connection whose rejection `isFormer`. Default: it is treated like any other rejection. */
  readonly acceptFormer?: (secure: TLSSocket) => void;
  /** Whose connections wait until the certificate registry is synced. Default: "all". */
  readonly gateWait?: GateWait;
  /**
   * True if clients without a certificate are expected, because joining members have none. The rejection of such a
   * client is then logged at debug level. Default: false.
   */
  readonly expectsJoiningMembers?: boolean;
  /**
   * Called before a connection is closed, for each rejected handshake that is logged as a warning, and for each open
   * connection whose certificate is revoked. Default: no callback.
   */
  readonly rejected?: ((secure: TLSSocket, error: string, stage: "Handshake" | "Connection") => void) | undefined;
}

/** What the listener knows of a client before the handshake. */
interface PendingClient {
  /** Called when the queued handshake starts, from which point the client can make progress. Default: no callback. */
  begins?(): void;
  /** True if the client may speak HTTP/1.1, and so is not a gRPC client. Default: false. */
  readonly maySpeakHttp1?: boolean;
}

export class TlsAcceptor {
  readonly #credentials: Credentials;
  readonly #options: TlsAcceptorOptions;
  readonly #queue: HandshakeQueue;
  /** The TLS context, which is replaced when the files change. Handshakes in progress keep the old one. */
  #current: { readonly files: LoadedFiles; readonly context: SecureContext } | null = null;

  /** `credentials` must include a server certificate. */
  constructor(credentials: Credentials, options: TlsAcceptorOptions) {
    this.#credentials = credentials;
    this.#options = options;
    this.#queue = new HandshakeQueue((begin) => options.timers.nextTurn(begin), options.clock);
  }

  /**
   * Takes ownership of a paused socket. Calls `accepted` with the TLS socket once the client is verified, and otherwise
   * closes the socket.
   */
  accept(socket: Socket, accepted: (secure: TLSSocket) => void, client: PendingClient = {}): void {
    const begin = (): void => {
      if (socket.destroyed) return;
      client.begins?.();
      this.#begin(socket, accepted, client.maySpeakHttp1 === true);
    };
    // Peer handshakes skip the queue: there are few peers, and no client can be served until they are connected.
    if (this.#options.endpoint === "peer") begin();
    else this.#queue.add(begin);
  }

  #begin(socket: Socket, accepted: (secure: TLSSocket) => void, maySpeakHttp1: boolean): void {
    const { TLSSocket } = process.getBuiltinModule("node:tls");
    const { protocols, handshakeMs, clock, explainRejection, acceptFormer, gateWait = "all" } = this.#options;
    const { config, gate } = this.#credentials;
    const files = this.#credentials.current();
    // Read the remote address now, because it is unavailable once the socket is closed.
    const remote = remoteOf({ socket });
    // A tls.Server would leak the intermediate certificates before we could verify them (nodejs/node#65579).
    const options = {
      isServer: true,
      secureContext: this.#contextOf(files),
      requestCert: config.requireClientCertificate,
      // Let OpenSSL reject clients without a certificate, unless we will accept the handshake to send them the reason
      // over HTTP. If a client does present a certificate, certificate-verification.ts verifies it instead of OpenSSL.
      rejectUnauthorized: config.requireClientCertificate && (explainRejection === undefined || !maySpeakHttp1),
      ALPNProtocols: [...protocols],
      handshakeTimeout: handshakeMs,
    };
    const secure = new TLSSocket(socket, options);
    // The TLS context forbids renegotiation too; credentials.ts explains why.
    secure.disableRenegotiation();
    let isOver = false;
    const reject = (rejection: Rejection, level: "debug" | "warn" = "warn"): void => {
      if (isOver) return;
      isOver = true;
      this.#log(remote, secure, rejection, level);
      if (level === "warn") this.#options.rejected?.(secure, rejection.error, "Handshake");
    };
    const fail = (error: NodeJS.ErrnoException): void => {
      const isCertificateMissing = error.code === "ERR_SSL_PEER_DID_NOT_RETURN_A_CERTIFICATE";
      reject({ error: isCertificateMissing ? NO_CERTIFICATE : causeOf(error), names: null });
      secure.destroy(error);
    };
    secure.on("error", fail);
    // Without a tls.Server, the socket emits OpenSSL's errors and handshake timeouts as the internal "_tlsError" event.
    secure.on("_tlsError", fail);
    // Debug level, because port scans and health checks close the connection without a handshake and would flood the
    // log.
    secure.once("close", () => reject({ error: "EOF", names: null }, "debug"));
    secure.once("secure", () => {
      const resolver = this.#options.resolver ?? process.getBuiltinModule("node:dns/promises");
      const verified = (serials: readonly bigint[]): void => this.#credentials.closeOnRevocation(secure, serials);
      const about = { config, files, wallMs: clock.wallMs(), resolver, gate, gateWait, verified };
      checkAccepted(secure, about, (rejection) => {
        if (rejection !== null) {
          const isJoiningMember = this.#options.expectsJoiningMembers === true && rejection.error === NO_CERTIFICATE;
          reject(rejection, isJoiningMember ? "debug" : "warn");
          if (rejection.isFormer && acceptFormer !== undefined && !secure.destroyed) return acceptFormer(secure);
          const isExplained = maySpeakHttp1 || rejection.isByRegistry === true;
          if (explainRejection === undefined || !isExplained || secure.destroyed) secure.destroy();
          else explainRejection(secure, rejection.error, rejection);
          return;
        }
        if (isOver) return;
        isOver = true;
        const { rejected } = this.#options;
        if (rejected !== undefined)
          secure.once(REJECTED_LATER, (error: string) => rejected(secure, error, "Connection"));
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
    // The certificate's host names, for the log line. They are null for an untrusted certificate, because its names
    // could flood the log with 88 KB per line. etcd omits them too.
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

/** A turn starts one more handshake for each such period that the previous turn took, up to the maximum. */
const TURN_MS_PER_HANDSHAKE = 5;
const TURN_HANDSHAKES_MAX = 8;

/**
 * Starts few TLS handshakes per event-loop turn. A handshake costs a signature, about a millisecond. After a restart,
 * thousands of clients connect at once, and heartbeats and connected clients must not wait for all of them.
 * The number grows with the length of the turns, because a busy member has only tens of turns per second.
 */
export class HandshakeQueue {
  readonly #nextTurn: (run: () => void) => void;
  readonly #clock: Clock;
  #turnSetMs = 0;
  /** The queued TLS handshakes, in arrival order. */
  readonly #waiting: (() => void)[] = [];
  #isTurnSet = false;

  /** `nextTurn` calls back in the next turn of the event loop. */
  constructor(nextTurn: (run: () => void) => void, clock: Clock) {
    this.#nextTurn = nextTurn;
    this.#clock = clock;
  }

  /** Queues `begin` for a later event-loop turn, in FIFO order. `begin` must not throw. */
  add(begin: () => void): void {
    this.#waiting.push(begin);
    this.#setTurn();
  }

  #setTurn(): void {
    if (this.#isTurnSet) return;
    this.#isTurnSet = true;
    this.#turnSetMs = this.#clock.monotonicMs();
    this.#nextTurn(() => this.#beginSome());
  }

  #beginSome(): void {
    const allowed = 1 + Math.floor((this.#clock.monotonicMs() - this.#turnSetMs) / TURN_MS_PER_HANDSHAKE);
    const due = this.#waiting.splice(0, Math.min(allowed, TURN_HANDSHAKES_MAX));
    this.#isTurnSet = false;
    if (this.#waiting.length > 0) this.#setTurn();
    for (const begin of due) begin();
  }
}
