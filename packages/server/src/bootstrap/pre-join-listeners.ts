/**
 * The temporary listeners of a machine that has not joined a cluster and has no certificate from one. The peer port
 * serves discovery handshakes, and --listen-metrics-urls serve health probes. The member's own listeners take over the
 * ports afterwards.
 */

import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import type { RequestListener, Server } from "node:http";
import type { TLSSocket } from "node:tls";
import { WAITING_NAME } from "@quorate/host/config/address-flag";
import type { Addresses } from "@quorate/host/config/listen-urls";
import { issue, KeyUsage, Purpose } from "@quorate/host/tls/certificate-issuer";
import { OBSERVER_MARK } from "@quorate/lifecycle/identity/compatibility";
import { NEVER_MS } from "@quorate/lifecycle/pki/renewal";
import { isTls, type ServiceUrl } from "@quorate/membership";
import { plainAddress } from "@quorate/platform";
import { ListenError } from "../http/listener.ts";
import { answerProbe } from "../http/startup-probes.ts";

const IDLE_TIMEOUT_MS = 5000;
const CONNECTIONS_MAX = 256;

export class PreJoinListeners {
  readonly #servers: Server[] = [];

  /**
   * Binds the ports. Rejects with a ListenError. Call {@link close} afterwards, even after a failure.
   *
   * `dialed` gets the address of each caller that aborts the TLS handshake on seeing our temporary certificate. Cluster
   * members reject that certificate, so such a call shows that some cluster still lists this machine as a member.
   */
  async open(addresses: Addresses, handshakeListener: RequestListener, dialed: (from: string) => void): Promise<void> {
    const { listenPeerUrls, listenMetricsUrls } = addresses;
    const https = process.getBuiltinModule("node:https");
    const tls = { ...temporaryCertificate(), handshakeTimeout: IDLE_TIMEOUT_MS };
    for (const url of listenPeerUrls.filter(isTls)) {
      const observers = new WeakSet<TLSSocket>();
      function ALPNCallback(this: TLSSocket, { protocols }: { protocols: string[] }): string | undefined {
        if (protocols.includes(OBSERVER_MARK)) observers.add(this);
        return protocols.find((each) => each === "http/1.1");
      }
      const server = https.createServer({ ...tls, ALPNCallback }, handshakeListener);
      // "keylog" is the only event with which Node reports that a TLS handshake has started. Probes that only open a
      // TCP connection do not trigger the event.
      const callers = new WeakMap<TLSSocket, string>();
      server.on("keylog", (_line, secure) => callers.set(secure, plainAddress(secure.remoteAddress ?? "")));
      server.on("tlsClientError", (_error, secure) => {
        const from = callers.get(secure);
        if (from !== undefined && !observers.has(secure)) dialed(from);
      });
      await this.#listen(server, url);
    }
    for (const url of listenMetricsUrls) {
      const { createServer } = process.getBuiltinModule("node:http");
      await this.#listen(isTls(url) ? https.createServer(tls, answerProbe) : createServer(answerProbe), url);
    }
  }

  /** Closes the listeners. The ports are free when this returns. */
  close(): void {
    for (const server of this.#servers.splice(0)) server.close().closeAllConnections();
  }

  async #listen(server: Server, url: ServiceUrl): Promise<void> {
    if (url.path !== "") return;
    server.maxConnections = CONNECTIONS_MAX;
    server.setTimeout(IDLE_TIMEOUT_MS);
    this.#servers.push(server);
    const host = url.host === "localhost" ? "127.0.0.1" : url.host;
    // Without a host, Node binds all IPv4 addresses, and all IPv6 addresses if the machine supports IPv6.
    server.listen({ port: url.port, ...(["", "0.0.0.0", "::"].includes(host) ? {} : { host }) });
    try {
      await once(server, "listening");
    } catch (error) {
      throw new ListenError(url, error as NodeJS.ErrnoException);
    }
    // Ignore accept errors, because the client retries.
    server.on("error", () => {});
  }
}

/** Creates a throwaway self-signed certificate. TLS requires one, but no client is expected to trust it. */
export function temporaryCertificate(): { readonly cert: string; readonly key: string } {
  const { publicKey, privateKey } = generateKeyPairSync("ec", { namedCurve: "P-256" });
  const name = { organization: "quorate", commonName: WAITING_NAME };
  const contents = {
    subject: name,
    publicKey,
    issuedAtMs: 0,
    notAfterMs: NEVER_MS,
    isCa: false,
    keyUsage: KeyUsage.DigitalSignature,
    purposes: [Purpose.Server],
    hosts: [],
  };
  return {
    cert: issue(contents, { name, key: privateKey }),
    key: privateKey.export({ type: "pkcs8", format: "pem" }) as string,
  };
}
