/** TLS connections to a cluster as its client, with the certificates in files that are read once. */
import { connect as connectTcp } from "node:net";
import type { SecureContext, TLSSocket } from "node:tls";
import { type ClientTrust, clientContext, connectAsClient, SystemTrust } from "@quorate/certificates/machine";
import { readPair, readTrustedByClient } from "./pem-files.ts";

export interface ClientTlsOptions {
  /** The client's certificate and key; both or neither. */
  readonly certFile: string | null;
  readonly keyFile: string | null;
  /** The authorities to trust; null for the machine's. */
  readonly caFile: string | null;
  /** False: any server is accepted. */
  readonly checksServer: boolean;
  /** The time now, in milliseconds since 1970. */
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
    this.#context = clientContext(pair === null ? {} : { cert: pair.cert, key: pair.key, ca: trusted?.pem ?? [] });
  }

  /**
   * Opens a connection for HTTP/2. A server that is refused ends it with an error that says why, and hears nothing. `name` is the name
   * that its certificate has to be for; default: the host that is dialled.
   */
  connect(to: ServerAddress, name?: string): TLSSocket {
    const host = name ?? ("host" in to ? to.host : "localhost");
    const socket = connectTcp({ ...to, noDelay: true });
    return connectAsClient({ socket, context: this.#context, host, protocols: ["h2"] }, this.#trust);
  }
}
