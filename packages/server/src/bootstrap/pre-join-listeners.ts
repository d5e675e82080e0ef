/**
 * The ports of a machine that is no member yet, and has no certificate by a cluster: the peer port answers greetings, and
 * --listen-metrics-urls answer probes. The member's own listeners take the ports over afterwards.
 */

import { generateKeyPairSync } from "node:crypto";
import { once } from "node:events";
import type { RequestListener, Server } from "node:http";
import type { TLSSocket } from "node:tls";
import { OBSERVER_MARK } from "@quorate/lifecycle/identity/compatibility";
import { NEVER_MS } from "@quorate/lifecycle/pki/renewal";
import { isTls, type ServiceUrl } from "@quorate/membership";
import { type Clock, plainAddress } from "@quorate/platform";
import { WAITING_NAME } from "../config/address-flag.ts";
import type { Addresses } from "../config/listen-urls.ts";
import { ListenError } from "../http/listener.ts";
import { answerProbe } from "../http/startup-probes.ts";
import { issue, KeyUsage, Purpose } from "../tls/certificate-issuer.ts";

const IDLE_TIMEOUT_MS = 5000;
const CONNECTIONS_MAX = 256;

export class PreJoinListeners {
  /** The last who has hung up on seeing our certificate, as members do, and when (monotonic): a cluster takes this machine for one of its own. */
  lastCall: { readonly from: string; readonly atMs: number } | null = null;
  readonly #servers: Server[] = [];
  readonly #clock: Clock;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Rejects with a ListenError. {@link close} has to follow in any case. */
  async open({ listenPeerUrls, listenMetricsUrls }: Addresses, handshakeListener: RequestListener): Promise<void> {
    const https = process.getBuiltinModule("node:https");
    const tls = { ...temporaryCertificate(), handshakeTimeout: IDLE_TIMEOUT_MS };
    for (const url of listenPeerUrls.filter(isTls)) {
      const observers = new WeakSet<TLSSocket>();
      function ALPNCallback(this: TLSSocket, { protocols }: { protocols: string[] }): string | undefined {
        if (protocols.includes(OBSERVER_MARK)) observers.add(this);
        return protocols.find((each) => each === "http/1.1");
      }
      const server = https.createServer({ ...tls, ALPNCallback }, handshakeListener);
      // Node tells of a handshake that has begun by no other event. Probes that only connect have none.
      const callers = new WeakMap<TLSSocket, string>();
      server.on("keylog", (_line, secure) => callers.set(secure, plainAddress(secure.remoteAddress ?? "")));
      server.on("tlsClientError", (_error, secure) => {
        const from = callers.get(secure);
        if (from !== undefined && !observers.has(secure)) this.lastCall = { from, atMs: this.#clock.monotonicMs() };
      });
      await this.#listen(server, url);
    }
    for (const url of listenMetricsUrls) {
      const { createServer } = process.getBuiltinModule("node:http");
      await this.#listen(isTls(url) ? https.createServer(tls, answerProbe) : createServer(answerProbe), url);
    }
  }

  /** The ports are free when it returns. */
  close(): void {
    for (const server of this.#servers.splice(0)) server.close().closeAllConnections();
  }

  async #listen(server: Server, url: ServiceUrl): Promise<void> {
    if (url.path !== "") return;
    server.maxConnections = CONNECTIONS_MAX;
    server.setTimeout(IDLE_TIMEOUT_MS);
    this.#servers.push(server);
    const host = url.host === "localhost" ? "127.0.0.1" : url.host;
    // Without a host Node takes all addresses of IPv4, and of IPv6 if the machine has that.
    server.listen({ port: url.port, ...(["", "0.0.0.0", "::"].includes(host) ? {} : { host }) });
    try {
      await once(server, "listening");
    } catch (error) {
      throw new ListenError(url, error as NodeJS.ErrnoException);
    }
    // A connection that cannot be accepted is tried again by whoever wants it.
    server.on("error", () => {});
  }
}

/** TLS needs one, though nobody is asked to trust it. */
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
