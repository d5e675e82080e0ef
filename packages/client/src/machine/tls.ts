/**
 * TLS as a client of etcd needs it: whom to trust, and how the client shows who it is. Node's own part of it is loaded when it is
 * first needed, because that takes as long as the rest of a command's start.
 */
import { readFileSync } from "node:fs";
import { connect, type NetConnectOpts } from "node:net";
import type { SecureContext, TLSSocket } from "node:tls";
import { type CaPool, caPoolFromPem, pemText } from "@quorate/certificates";
import { clientContext, connectAsClient, SystemTrust } from "@quorate/certificates/machine";
import { realWallMs } from "./real-timers.ts";

/**
 * How members are checked, and how the client shows who it is. Certificates are judged as etcdctl and members judge them: by Go's rules.
 *
 * Certificates and keys are PEM: the text or bytes themselves, or the path of a file, as etcdctl takes it. Files are read again for
 * each connection, so a certificate can be renewed while the program runs.
 *
 * @example
 * connect("https://a,b,c:2379", { tls: { ca: "/etc/etcd/ca.crt", cert: "/etc/etcd/app.crt", key: "/etc/etcd/app.key" } });
 */
export interface TlsOptions {
  /**
   * The authorities to trust, one or several; they may also name the members' own certificates. Default: those of the machine, where
   * SSL_CERT_FILE and SSL_CERT_DIR can say which these are. If it has none, those of Node.
   */
  readonly ca?: string | Uint8Array | readonly (string | Uint8Array)[] | undefined;
  /** The client's own certificate, for members that ask for one; behind it may follow those that vouch for it. */
  readonly cert?: string | Uint8Array | undefined;
  /** The key of `cert`. */
  readonly key?: string | Uint8Array | undefined;
  /** What `key` is encrypted with. */
  readonly passphrase?: string | undefined;
  /** The name that members' certificates are for. Default: the host of each endpoint. */
  readonly serverName?: string | undefined;
  /** Accept any certificate: whoever is on the way can then read and change everything. Default: false. */
  readonly insecureSkipVerify?: boolean | undefined;
}

/** Options, or a function that is asked for them before each connection, and may throw TypeError. */
export type TlsSource = TlsOptions | (() => TlsOptions);

/** Opens TLS connections with the same options. */
export class TlsDialer {
  readonly #source: TlsSource;
  /** As they were last read. */
  #options: TlsOptions = {};
  readonly #system = new SystemTrust();
  /** The authorities of `ca`, and the text that they were read from. */
  #trusted: { readonly pem: string; readonly authorities: CaPool } | null = null;

  constructor(source: TlsSource) {
    this.#source = source;
  }

  /** Reads the options' files. Throws TypeError for what is no certificate or key, or cannot be read; it names the option. */
  read(): SecureContext {
    this.#options = typeof this.#source === "function" ? this.#source() : this.#source;
    const { cert, key, passphrase } = this.#options;
    if ((cert === undefined) !== (key === undefined)) {
      throw new TypeError(
        `tls.${cert === undefined ? "key" : "cert"} needs tls.${cert === undefined ? "cert" : "key"} beside it`,
      );
    }
    const ca = this.#readAuthorities();
    const given = {
      ...(cert === undefined ? {} : { cert: pem(cert, "cert", "CERTIFICATE"), ca: ca ?? [] }),
      ...(key === undefined ? {} : { key: pem(key, "key", "PRIVATE KEY") }),
      ...(passphrase === undefined ? {} : { passphrase }),
    };
    try {
      return clientContext(given);
    } catch (error) {
      throw unusable("tls.cert, tls.key and tls.passphrase do not fit together", error);
    }
  }

  /**
   * Connects to a member at `host`. One whose certificate is refused ends the connection with an error, and hears nothing. Throws as
   * {@link read} does.
   */
  connect(to: NetConnectOpts, host: string, protocols: readonly string[]): TLSSocket {
    const context = this.read();
    const { serverName = host, insecureSkipVerify } = this.#options;
    return connectAsClient(
      { socket: connect(to), context, host: serverName, protocols },
      {
        authorities: () => this.#trusted?.authorities ?? this.#system.dialling,
        checksServer: insecureSkipVerify !== true,
        wallMs: realWallMs,
      },
    );
  }

  /** The text of `ca`, or null. */
  #readAuthorities(): string | null {
    const { ca } = this.#options;
    if (ca === undefined) return null;
    const all = typeof ca === "string" || ca instanceof Uint8Array ? [ca] : ca;
    const text = all.map((each) => pem(each, "ca", "CERTIFICATE")).join("\n");
    if (this.#trusted?.pem !== text) {
      try {
        this.#trusted = { pem: text, authorities: caPoolFromPem(text) };
      } catch (error) {
        throw unusable("tls.ca cannot be used", error);
      }
    }
    return text;
  }
}

/** `error`: what OpenSSL or Go's rules say. */
function unusable(what: string, error: unknown): TypeError {
  const { message, reason = message } = error as Error & { reason?: string };
  return new TypeError(`${what}: ${reason}`, { cause: error });
}

/** The text of a PEM file, given as itself or by its path. */
function pem(given: string | Uint8Array, option: string, content: string): string {
  const isPath = typeof given === "string" && given !== "" && !given.includes("-----BEGIN") && !given.includes("\n");
  const text = pemText(isPath ? read(given, option) : given);
  if (text.includes("-----BEGIN") && text.includes(`${content}-----`)) return text;
  throw new TypeError(
    `tls.${option}${isPath ? ` (${given})` : ""} has no "-----BEGIN ${content}-----": it must be PEM`,
  );
}

function read(path: string, option: string): Uint8Array {
  try {
    return readFileSync(path);
  } catch (error) {
    throw new TypeError(`tls.${option} cannot be read: ${(error as Error).message}`, { cause: error });
  }
}
