/**
 * Holds the certificates, keys, authorities and revocation list of one port. It reads and checks the files of a
 * TlsConfig, and reads them again when they change. Every handshake, accepted or dialled, asks for
 * {@link Credentials.current}.
 *
 *   current ── a second since the last look? ── no ─▶ the loaded files
 *                        │ yes: stat                        ▲
 *                        ├── as they were ──────────────────┤
 *                        └── changed: read, check ── good ──┘   ticket keys anew
 *                                               └─── bad ───▶ one warning; what that file was before stays in use
 *
 * Invariants:
 *  - a certificate and its key fit together, and are replaced together: if only one has been
 *    changed yet, both old ones stay;
 *  - every certificate and the revocation list are whole;
 *  - a damaged file does not hold back the others: a revocation takes effect even while the new certificate is damaged;
 *  - session tickets from before a change are void, so that no session outlives the trust it was made under;
 *  - open connections are never touched.
 */

import type { X509Certificate } from "node:crypto";
import { statSync } from "node:fs";
import type { SecureContext, SecureContextOptions } from "node:tls";
import type { Authorities } from "@quorate/certificates";
import { SECURITY_LEVEL, SystemTrust } from "@quorate/certificates/machine";
import { isTls, type ServiceUrl } from "@quorate/membership";
import type { Clock, Log } from "@quorate/platform";
import type { Config } from "../config/config.ts";
import type { KeyPairFiles, TlsConfig, TlsPort } from "../config/tls.ts";
import { type KeyPair, readPair, readRevoked, readTrusted, type TrustedCas } from "./pem-files.ts";

/** How long a changed file may go unnoticed. */
const RECHECK_MS = 1000;
/** What OpenSSL expects: a name, an encryption key and an authentication key of 16 bytes each. */
const TICKET_KEY_BYTES = 48;

/** The files as they were read at one time. */
export interface LoadedFiles {
  /**
   * For a server's context; null if there is no certificate to show. Servers with the same
   * options accept each other's tickets.
   */
  readonly serverOptions: SecureContextOptions | null;
  /** The context for connections that we open, made when it is first needed. */
  dialContext(): SecureContext;
  /** Serial numbers of certificates to refuse; null if there is no list. */
  readonly revoked: ReadonlySet<bigint> | null;
  /** The authorities trusted for clients and members that connect to us. */
  acceptCas(): Authorities;
  /** The authorities trusted for members that we dial. */
  dialCas(): Authorities;
  /** The verified certificates whose sessions can be resumed. */
  readonly verified: VerifiedLeaves;
  /** The files' certificates: those that we show, each followed by its chain, and those that we trust. */
  readonly pems: { readonly own: readonly string[]; readonly trusted: string | null };
}

export class Credentials {
  readonly config: TlsConfig;
  readonly clock: Clock;
  readonly #log: Log;
  readonly #presented: WatchedFiles<KeyPair | null>;
  /** The certificate for connections that we open: the same as `#presented`, unless another one is configured. */
  readonly #dialled: WatchedFiles<KeyPair | null>;
  readonly #trusted: WatchedFiles<TrustedCas | null>;
  readonly #revoked: WatchedFiles<ReadonlySet<bigint> | null>;
  readonly #system = new SystemTrust();
  #loaded: LoadedFiles;
  #checkedMs: number;

  /** Reads the files. Throws {@link UnusableTlsFile}. */
  constructor(config: TlsConfig, clock: Clock, log: Log) {
    const { keyPair, dialKeyPair, trustedCaFile, crlFile } = config;
    this.config = config;
    this.clock = clock;
    this.#log = log;
    this.#checkedMs = clock.monotonicMs();
    this.#presented = watchedPair(keyPair);
    this.#dialled = dialKeyPair === keyPair ? this.#presented : watchedPair(dialKeyPair);
    this.#trusted = watchedFile(trustedCaFile, readTrusted);
    this.#revoked = watchedFile(crlFile, readRevoked);
    this.#loaded = this.#load();
  }

  /** The files as they were at most a second ago. Returns the same object as long as no file has changed. */
  current(): LoadedFiles {
    const nowMs = this.clock.monotonicMs();
    if (nowMs - this.#checkedMs >= RECHECK_MS) {
      this.#checkedMs = nowMs;
      this.#recheck();
    }
    return this.#loaded;
  }

  #recheck(): void {
    const changed: string[] = [];
    const unlessUnusable = (use: () => void): void => {
      try {
        use();
      } catch (error) {
        this.#log.warn("cannot use a changed TLS file; keeping its previous contents", { error });
      }
    };
    for (const part of new Set<WatchedFiles<unknown>>([this.#presented, this.#dialled, this.#trusted, this.#revoked])) {
      unlessUnusable(() => {
        if (part.recheck()) changed.push(...part.files);
      });
    }
    if (changed.length === 0) return;
    unlessUnusable(() => {
      this.#loaded = this.#load();
      this.#log.info("loaded changed TLS files", { files: changed });
    });
  }

  #load(): LoadedFiles {
    const { minVersion, maxVersion, ciphers } = this.config;
    const [presented, dialled, trusted] = [this.#presented.value, this.#dialled.value, this.#trusted.value];
    for (const { warning } of new Set([presented, dialled].filter((each) => each !== null))) {
      if (warning !== null) this.#log.warn(warning);
    }
    const rules: SecureContextOptions = {
      // OpenSSL names these authorities to clients and completes our chain with them. Whom we
      // trust is decided by Go's rules (packages/certificates).
      ca: trusted === null ? [] : trusted.pem,
      minVersion,
      maxVersion,
      ciphers: `${ciphers}:${SECURITY_LEVEL}`,
    };
    const context = (): SecureContext =>
      process.getBuiltinModule("node:tls").createSecureContext({ ...rules, ...pemOf(dialled) });
    // Where TLS is configured this is made at once, so that a file that OpenSSL refuses is
    // found before a connection needs it.
    let dialContext = presented === null && dialled === null && trusted === null ? null : context();
    return {
      serverOptions: presented === null ? null : { ...rules, ...pemOf(presented), ...sessionOptions() },
      dialContext: () => {
        dialContext ??= context();
        return dialContext;
      },
      revoked: this.#revoked.value,
      acceptCas: () => trusted?.cas ?? this.#system.accepting,
      dialCas: () => trusted?.cas ?? this.#system.dialling,
      verified: new VerifiedLeaves(),
      pems: { own: [presented, dialled].flatMap((pair) => pair?.cert ?? []), trusted: trusted?.pem ?? null },
    };
  }
}

/** One or two files that are read together, and the value that was last read from them successfully. */
class WatchedFiles<T> {
  readonly files: readonly string[];
  readonly #read: () => T;
  /** The files' identity, size and times when they were last read, successfully or not. */
  #fingerprint: string;
  value: T;

  constructor(files: readonly string[], read: () => T) {
    this.files = files;
    this.#read = read;
    this.#fingerprint = fingerprintOf(files);
    this.value = read();
  }

  /**
   * Reads the files if they have changed; whether there is a new value. Throws what is
   * wrong with them, once per change.
   */
  recheck(): boolean {
    // Taken before reading, so that a change during the reading is noticed the next time.
    const fingerprint = fingerprintOf(this.files);
    if (fingerprint === this.#fingerprint) return false;
    this.#fingerprint = fingerprint;
    this.value = this.#read();
    return true;
  }
}

function watchedPair(pair: KeyPairFiles | null): WatchedFiles<KeyPair | null> {
  return pair === null
    ? new WatchedFiles([], () => null)
    : new WatchedFiles([pair.certFile, pair.keyFile], () => readPair(pair));
}

function watchedFile<T>(file: string | null, read: (file: string) => T): WatchedFiles<T | null> {
  return file === null
    ? new WatchedFiles<T | null>([], () => null)
    : new WatchedFiles<T | null>([file], () => read(file));
}

/** A text that differs whenever a file has been written, replaced, linked elsewhere or removed. */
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
 * Options by which all servers with the same files accept each other's session tickets: a common key and session
 * context. Renegotiation is forbidden, because a client that has been let in could then show another certificate, which
 * is not checked, and pass for another user.
 */
function sessionOptions(): SecureContextOptions {
  const { constants, randomBytes } = process.getBuiltinModule("node:crypto");
  return {
    ticketKeys: randomBytes(TICKET_KEY_BYTES),
    sessionIdContext: "quorate",
    secureOptions: constants.SSL_OP_NO_RENEGOTIATION,
  };
}

/** Takes some 10 MB. Beyond it the oldest are forgotten, and verified anew by the certificates that they show. */
const LEAVES_MAX = 65_536;

/**
 * Remembers the client certificates that were verified in a full handshake. A resumed session shows only the
 * client's own certificate, without the intermediate ones, so it cannot be verified again; and having a ticket
 * proves nothing, because tickets are sent before the certificate is checked. There is a new list whenever the TLS
 * files change (credentials.ts).
 */
class VerifiedLeaves {
  /** By fingerprint: until when all certificates of the client's chain are valid, in milliseconds since 1970. */
  readonly #untilMs = new Map<string, number>();

  add({ fingerprint256 }: X509Certificate, untilMs: number): void {
    this.#untilMs.delete(fingerprint256);
    this.#untilMs.set(fingerprint256, untilMs);
    if (this.#untilMs.size > LEAVES_MAX) this.#untilMs.delete(this.#untilMs.keys().next().value!);
  }

  has({ fingerprint256 }: X509Certificate, nowMs: number): boolean {
    return nowMs <= (this.#untilMs.get(fingerprint256) ?? Number.NEGATIVE_INFINITY);
  }
}

/** Logs at a member's start, in etcd's words, which TLS files are used, and which TLS settings are ignored. */
export function logTls(config: Config, log: Log): void {
  logPort("peer", config.peerTls, config.listenPeerUrls, log);
  const urls = [...config.listenClientUrls, ...config.listenClientHttpUrls];
  // With --address this machine's own clients need no TLS, and nobody has to be told.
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

/** The certificates of the client port and of the peer port, and the rules for those that the other side shows. */
export interface PortCredentials {
  readonly client: Credentials;
  readonly peer: Credentials;
}
