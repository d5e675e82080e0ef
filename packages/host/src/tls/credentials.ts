/**
 * Holds the certificates, keys, trusted CAs and revocation list of one port. It loads and validates the files of a
 * TlsConfig, and reloads them when they change. Every incoming and outgoing handshake calls
 * {@link Credentials.current}.
 *
 *   current ── a second since the last check? ── no ─▶ the loaded files
 *                        │ yes: stat                         ▲
 *                        ├── unchanged ──────────────────────┤
 *                        └── changed: read, check ── valid ──┘   new ticket keys
 *                                               └─── invalid ──▶ one warning; that file's previous contents stay in use
 *
 * Guarantees, which credentials.test.ts and tests/tls.test.ts check:
 * - a certificate and its key always match, and are replaced together: while only one has changed, both old ones stay
 *   in use;
 * - every loaded certificate and the revocation list are intact;
 * - a corrupt file does not block the others: a revocation takes effect even while the new certificate is corrupt;
 * - a change invalidates earlier session tickets, so that no session outlives the trust settings it was established
 *   under;
 * - an open connection is affected only if the revocation list names one of its certificates.
 */

import { statSync } from "node:fs";
import type { Socket } from "node:net";
import type { SecureContext, SecureContextOptions } from "node:tls";
import { CaPool, trustedByMember } from "@quorate/certificates";
import { contextCas, SECURITY_LEVEL, SystemTrust } from "@quorate/certificates/machine";
import { isTls, type ServiceUrl } from "@quorate/membership";
import type { Clock, Log } from "@quorate/platform";
import type { Config } from "../config/config.ts";
import type { KeyPairFiles, TlsConfig, TlsPort } from "../config/tls.ts";
import { BoundedCache } from "../system/bounded-cache.ts";
import { type CertificateGate, REJECTED_LATER } from "./certificate-gate.ts";
import { type KeyPair, readPair, readRevoked, readTrusted, type TrustedCas } from "./pem-files.ts";

/** The minimum interval between checks for changed files. */
export const RECHECK_MS = 1000;
const REVOKED = "the certificate is on the revocation list";
/**
 * The size of the TLS session ticket keys that OpenSSL expects: a name, an encryption key and an authentication key of
 * 16 bytes each.
 */
const TICKET_KEY_BYTES = 48;

/** A consistent view of the TLS files, as loaded at one point in time. */
export interface LoadedFiles {
  /**
   * The options for a server's TLS context, or null if there is no server certificate. Servers with the same options
   * accept each other's session tickets.
   */
  readonly serverOptions: SecureContextOptions | null;
  /** Returns the TLS context for outgoing connections, which is created on first use. */
  dialContext(): SecureContext;
  /** The serial numbers of revoked certificates, or null if there is no revocation list. */
  readonly revoked: ReadonlySet<bigint> | null;
  /** Returns the CAs trusted for incoming connections from clients and members. */
  acceptCas(): CaPool;
  /** Returns the CAs trusted for outgoing connections to members. */
  dialCas(): CaPool;
  /**
   * The client certificates that were verified in a full TLS handshake, by SHA-256 fingerprint, so that resumed sessions
   * can be checked against them. A resumed session carries only the leaf certificate, without intermediates, so it cannot
   * be verified again. Its session ticket proves nothing either, because tickets are sent before the certificate is
   * verified.
   */
  readonly verified: BoundedCache<VerifiedLeaf>;
  /** The certificates as PEM: our own, each followed by its chain, and the trusted CAs. */
  readonly pems: { readonly own: readonly string[]; readonly trusted: string | null };
}

export class Credentials {
  readonly config: TlsConfig;
  readonly clock: Clock;
  /** Null without the built-in CA. */
  readonly gate: CertificateGate | null;
  readonly #log: Log;
  readonly #presented: WatchedFiles<KeyPair, KeyPairFiles>;
  /** The certificate for outgoing connections. It is the same as `#presented`, unless a separate one is configured. */
  readonly #dialled: WatchedFiles<KeyPair, KeyPairFiles>;
  readonly #trusted: WatchedFiles<TrustedCas>;
  readonly #revoked: WatchedFiles<ReadonlySet<bigint>>;
  readonly #system = new SystemTrust();
  /** The open connections with the serial numbers of their certificates. Empty without a revocation list. */
  readonly #revocable = new Map<Socket, readonly bigint[]>();
  #loaded: LoadedFiles;
  #checkedMs: number;
  /** The dropped CAs that `#loaded` verifies against, as PEM; see {@link CertificateGate.formerCas}. */
  #loadedFormerCas = "";

  /** Reads the files. Throws {@link UnusableTlsFile}. */
  constructor(config: TlsConfig, clock: Clock, log: Log, gate: CertificateGate | null = null) {
    const { keyPair, dialKeyPair, trustedCaFile, crlFile } = config;
    this.config = config;
    this.clock = clock;
    this.gate = gate;
    this.#log = log;
    this.#checkedMs = clock.monotonicMs();
    this.#presented = new WatchedFiles(keyPair, readPair);
    this.#dialled = dialKeyPair === keyPair ? this.#presented : new WatchedFiles(dialKeyPair, readPair);
    this.#trusted = new WatchedFiles(trustedCaFile, readTrusted);
    this.#revoked = new WatchedFiles(crlFile, readRevoked);
    this.#loaded = this.#load();
  }

  /**
   * Returns the loaded files, which are at most one second stale. Returns the same object as long as no file has
   * changed.
   */
  current(): LoadedFiles {
    const nowMs = this.clock.monotonicMs();
    if (nowMs - this.#checkedMs >= RECHECK_MS) {
      this.#checkedMs = nowMs;
      this.reload();
    }
    return this.#loaded;
  }

  /** Closes the connection once a changed revocation list has one of these serial numbers. */
  closeOnRevocation(socket: Socket, serials: readonly bigint[]): void {
    if (this.config.crlFile === null || socket.destroyed) return;

    this.#revocable.set(socket, serials);
    socket.once("close", () => this.#revocable.delete(socket));
    // The list may have changed during the handshake.
    if (this.#isRevoked(serials)) socket.destroy();
  }

  #isRevoked(serials: readonly bigint[]): boolean {
    return serials.some((serial) => this.#revoked.value?.has(serial));
  }

  #closeRevoked(): void {
    const revoked = [...this.#revocable].filter(([, serials]) => this.#isRevoked(serials));
    for (const [socket] of revoked) {
      socket.emit(REJECTED_LATER, REVOKED);
      socket.destroy();
    }
    if (revoked.length > 0) this.#log.info("closed connections", { reason: REVOKED, count: revoked.length });
  }

  /** Keeps the loaded files until the process stops using them, for a caller that has deleted the key on purpose. */
  stopWatching(): void {
    this.#checkedMs = Number.POSITIVE_INFINITY;
  }

  #formerCas(): string {
    const { trustedCaFile } = this.config;
    return trustedCaFile === null ? "" : (this.gate?.formerCas(trustedCaFile).join("") ?? "");
  }

  /** Checks for changed files at once, for a caller that has just written them. */
  reload(): void {
    const changed: string[] = [];
    const unlessUnusable = (use: () => void): void => {
      try {
        use();
      } catch (error) {
        this.#log.warn("cannot use a changed TLS file; keeping its previous contents", { error });
      }
    };
    for (const part of new Set([this.#presented, this.#dialled, this.#trusted, this.#revoked])) {
      unlessUnusable(() => {
        if (part.recheck()) changed.push(...part.files);
      });
    }
    if (changed.length === 0 && this.#formerCas() === this.#loadedFormerCas) return;
    unlessUnusable(() => {
      this.#loaded = this.#load();
      this.#log.info("loaded changed TLS files", { files: changed });
    });
    this.#closeRevoked();
  }

  #load(): LoadedFiles {
    const { minVersion, maxVersion, ciphers } = this.config;
    const [presented, dialled, trusted] = [this.#presented.value, this.#dialled.value, this.#trusted.value];
    for (const { warning } of new Set([presented, dialled].filter((each) => each !== null))) {
      if (warning !== null) this.#log.warn(warning);
    }
    const former = this.#formerCas();
    this.#loadedFormerCas = former;
    const cas = trusted === null || former === "" ? trusted?.cas : new CaPool(trustedByMember(trusted.pem + former));
    const rules: SecureContextOptions = {
      // OpenSSL advertises these CAs to clients, and uses them to complete our own certificate chain. It does not
      // decide which certificates are trusted: packages/certificates does, by the same rules as Go.
      ca: trusted === null ? [] : [contextCas(trusted.pem)],
      minVersion,
      maxVersion,
      ciphers: `${ciphers}:${SECURITY_LEVEL}`,
    };
    const context = (): SecureContext =>
      process.getBuiltinModule("node:tls").createSecureContext({ ...rules, ...pemOf(dialled) });
    // If TLS is configured, create the context eagerly, so that a file which OpenSSL rejects is detected before a
    // connection needs it.
    let dialContext = presented === null && dialled === null && trusted === null ? null : context();
    return {
      serverOptions: presented === null ? null : { ...rules, ...pemOf(presented), ...sessionOptions() },
      dialContext: () => {
        dialContext ??= context();
        return dialContext;
      },
      revoked: this.#revoked.value,
      acceptCas: () => cas ?? this.#system.accepting,
      dialCas: () => cas ?? this.#system.dialling,
      verified: new BoundedCache(LEAVES_MAX),
      pems: { own: [presented, dialled].flatMap((pair) => pair?.cert ?? []), trusted: trusted?.pem ?? null },
    };
  }
}

/** One or two files that are read together, and the value that was last read from them successfully. */
class WatchedFiles<T, Source extends KeyPairFiles | string = string> {
  readonly files: readonly string[];
  readonly #read: () => T | null;
  /** The files' identity, size and times when they were last read, successfully or not. */
  #fingerprint: string;
  /** Null if no file is configured. */
  value: T | null;

  constructor(source: Source | null, read: (source: Source) => T) {
    this.files = source === null ? [] : typeof source === "string" ? [source] : [source.certFile, source.keyFile];
    this.#read = () => (source === null ? null : read(source));
    this.#fingerprint = fingerprintOf(this.files);
    this.value = this.#read();
  }

  /**
   * Rereads the files if they have changed, and returns true if there is a new value. Throws if they are invalid, once
   * per change.
   */
  recheck(): boolean {
    // Take the files' fingerprint before reading them, so that a change during the read is detected by the next check.
    const fingerprint = fingerprintOf(this.files);
    if (fingerprint === this.#fingerprint) return false;
    this.#fingerprint = fingerprint;
    this.value = this.#read();
    return true;
  }
}

/** Returns a string that changes whenever one of the files is written, replaced, relinked or removed. */
function fingerprintOf(files: readonly string[]): string {
  return files
    .map((file) => {
      try {
        const { dev, ino, size, mtimeNs, ctimeNs } = statSync(file, { bigint: true });
        return `${dev}.${ino}.${size}.${mtimeNs}.${ctimeNs}`;
      } catch (error) {
        return (error as NodeJS.ErrnoException).code;
      }
    })
    .join();
}

function pemOf(pair: KeyPair | null): SecureContextOptions {
  return pair === null ? {} : { cert: pair.cert, key: pair.key };
}

/**
 * Returns the options that let all servers with the same files accept each other's session tickets: a shared key and
 * session context. Renegotiation is disabled, because an authenticated client could use it to present another,
 * unverified certificate and impersonate another user.
 */
function sessionOptions(): SecureContextOptions {
  const { constants, randomBytes } = process.getBuiltinModule("node:crypto");
  return {
    ticketKeys: randomBytes(TICKET_KEY_BYTES),
    sessionIdContext: "quorate",
    secureOptions: constants.SSL_OP_NO_RENEGOTIATION,
  };
}

/**
 * The maximum number of cached verified client certificates, which take about 10 MB. Beyond it the oldest entries are
 * evicted, and those clients are verified again from the certificates they present.
 */
const LEAVES_MAX = 65_536;

interface VerifiedLeaf {
  /** The serial numbers by which a revocation list can name it or its CAs. */
  readonly serials: readonly bigint[];
  /** The earliest expiry in the certificate's chain, in milliseconds since 1970. */
  readonly untilMs: number;
  /** The result of {@link CertificateGate.issuerIn} for the chain. */
  readonly issuer: string | null;
}

/** Logs at startup, with etcd's messages, which TLS files are used and which TLS settings are ignored. */
export function logTls(config: Config, log: Log): void {
  logPort("peer", config.peerTls, config.listenPeerUrls, log);
  const urls = [...config.listenClientUrls, ...config.listenClientHttpUrls];
  // With --address, the plaintext URL for local clients is intended, so it gets no warning.
  logPort("client", config.tls, config.builtInCa === null ? urls : urls.filter(isTls), log);
}

const SCHEMES = { peer: "HTTP", client: "http or unix" } as const;
const CERT_AUTH = { peer: "--peer-client-cert-auth", client: "--client-cert-auth" } as const;

function logPort(port: TlsPort, tls: TlsConfig, urls: readonly ServiceUrl[], log: Log): void {
  if (tls.isAutoIgnored) log.warn(`ignoring ${port} auto TLS since certs given`);
  if (tls.keyPair !== null) log.info(`starting with ${port} TLS`, { "tls-info": textOf(tls), ciphers: tls.ciphers });
  for (const url of urls) {
    if (isTls(url)) continue;
    const [ignored, field] = [`scheme is ${SCHEMES[port]} while`, { [`${port}-url`]: url.text }];
    if (tls.keyPair !== null) log.warn(`${ignored} key and cert files are present; ignoring key and cert files`, field);
    if (tls.usesCommonNames) {
      log.warn(`${ignored} ${CERT_AUTH[port]} is enabled; ignoring client cert auth for this URL`, field);
    }
  }
}

function textOf({ keyPair, dialKeyPair, trustedCaFile, usesCommonNames, crlFile }: TlsConfig): string {
  const own = dialKeyPair === keyPair ? null : dialKeyPair;
  return (
    `cert = ${keyPair?.certFile ?? ""}, key = ${keyPair?.keyFile ?? ""}, ` +
    `client-cert=${own?.certFile ?? ""}, client-key=${own?.keyFile ?? ""}, ` +
    `trusted-ca = ${trustedCaFile ?? ""}, client-cert-auth = ${usesCommonNames}, crl-file = ${crlFile ?? ""}`
  );
}

/** The TLS credentials and verification rules of the client port and the peer port. */
export interface PortCredentials {
  readonly client: Credentials;
  readonly peer: Credentials;
}
