/** Opens TLS connections to a cluster as a client. The certificate files are read once. */
import type { SecureContext, TLSSocket } from "node:tls";
import {
  type ClientTrust,
  clientContext,
  connectAsClient,
  SystemTrust,
  transportTo,
} from "@quorate/certificates/machine";
import { readPair, readTrustedByClient } from "./pem-files.ts";

export interface ClientTlsOptions {
  /** The files with the client's certificate and key. Either both are set, or both are null. */
  readonly certFile: string | null;
  readonly keyFile: string | null;
  /** The file with the trusted CAs, or null for the system's trust store. */
  readonly caFile: string | null;
  /** False disables the verification of server certificates. */
  readonly checksServer: boolean;
  /** Returns the current time, in milliseconds since 1970. */
  readonly wallMs: () => number;
}

export type ServerAddress = { readonly path: string } | { readonly host: string; readonly port: number };

export class ClientTls {
  readonly #trust: ClientTrust;
  readonly #context: SecureContext;

  /** Reads the files. Throws {@link UnusableTlsFile}. */
  constructor({ certFile, keyFile, caFile, checksServer, wallMs }: ClientTlsOptions) {
    const pair = certFile === null || keyFile === null ? null : readPair({ certFile, keyFile });
    const trusted = caFile === null ? null : readTrustedByClient(caFile);
    const system = new SystemTrust();
    this.#trust = { authorities: () => trusted?.cas ?? system.dialling, checksServer, wallMs };
    this.#context = clientContext(pair === null ? {} : { cert: pair.cert, key: pair.key, ca: trusted?.pem });
  }

  /**
   * Opens a connection for HTTP/2. If the server's certificate is rejected, the socket fails with the reason before any
   * application data is sent. `name` is the name that the certificate must be valid for; default: the dialed host.
   */
  connect(to: ServerAddress, name?: string): TLSSocket {
    const host = name ?? ("host" in to ? to.host : "localhost");
    const socket = transportTo({ ...to, noDelay: true });
    return connectAsClient({ socket, context: this.#context, host, protocols: ["h2"] }, this.#trust);
  }
}
