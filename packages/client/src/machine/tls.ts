/**
 * The client side of TLS: trusted CAs and the client certificate. node:tls is loaded lazily, because loading it takes
 * as long as the rest of a command's startup.
 */

import { readFileSync } from "node:fs";
import type { NetConnectOpts } from "node:net";
import type { SecureContext, TLSSocket } from "node:tls";
import { type CaPool, caPoolFromPem, pemText } from "@quorate/certificates";
import { clientContext, connectAsClient, SystemTrust, transportTo } from "@quorate/certificates/machine";
import { isBytes } from "../realms.ts";
import { realWallMs } from "./real-timers.ts";

/**
 * The TLS settings of a client: server verification and the client certificate (mTLS). Certificates are verified by
 * Go's rules, as in etcdctl and members.
 *
 * Certificates and keys are PEM: a string, bytes, or a file path, as in `{ ca: "ca.crt", cert: "app.crt", key:
 * "app.key" }`. Files are reread for each connection, so a certificate can be renewed while the program runs.
 */
export interface TlsOptions {
  /**
   * The CA certificates to trust. A member's own certificate may be given instead of its CA. Default: the system's CAs
   * (see SSL_CERT_FILE and SSL_CERT_DIR), or Node's if the system has none.
   */
  readonly ca?: string | Uint8Array | readonly (string | Uint8Array)[] | undefined;
  /** The client certificate, optionally followed by intermediate certificates. */
  readonly cert?: string | Uint8Array | undefined;
  /** The private key of `cert`. */
  readonly key?: string | Uint8Array | undefined;
  /** The passphrase of an encrypted `key`. */
  readonly passphrase?: string | undefined;
  /** The name to expect in members' certificates. Default: the host of each endpoint. */
  readonly serverName?: string | undefined;
  /** Accept any certificate, which allows man-in-the-middle attacks. Default: false. */
  readonly insecureSkipVerify?: boolean | undefined;
}

/**
 * TLS options, or a function that is called before each connection to return them. The function may throw TypeError.
 */
export type TlsSource = TlsOptions | (() => TlsOptions);

/** Opens TLS connections with the same options. */
export class TlsDialer {
  readonly #source: TlsSource;
  /** The options as last read. */
  #options: TlsOptions = {};
  readonly #system = new SystemTrust();
  /** The parsed CA certificates of `ca`, cached with their PEM text. */
  #trusted: { readonly pem: string; readonly authorities: CaPool } | null = null;

  constructor(source: TlsSource) {
    this.#source = source;
  }

  /**
   * Reads the files of the options. Throws a TypeError that names the option if a certificate or key is invalid or
   * unreadable.
   */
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
      ...(cert === undefined ? {} : { cert: pem(cert, "cert", "CERTIFICATE"), ...(ca && { ca }) }),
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
   * Connects to a member at `host`. If its certificate is rejected, the socket fails before any data is sent. Throws
   * like {@link read}.
   */
  connect(to: NetConnectOpts, host: string, protocols: readonly string[]): TLSSocket {
    const context = this.read();
    const { serverName = host, insecureSkipVerify } = this.#options;
    return connectAsClient(
      { socket: transportTo(to), context, host: serverName, protocols },
      {
        authorities: () => this.#trusted?.authorities ?? this.#system.dialling,
        checksServer: insecureSkipVerify !== true,
        wallMs: realWallMs,
      },
    );
  }

  /** Loads the CA certificates, and returns their PEM text, or null if `ca` is not set. */
  #readAuthorities(): string | null {
    const { ca } = this.#options;
    if (ca === undefined) return null;
    const all = typeof ca === "string" || isBytes(ca) ? [ca] : ca;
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

/** Wraps an error from OpenSSL or from certificate verification. */
function unusable(what: string, error: unknown): TypeError {
  const { message, reason = message } = error as Error & { reason?: string };
  return new TypeError(`${what}: ${reason}`, { cause: error });
}

/** Returns the PEM text of an option, which is either the contents or a path. */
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
