/**
 * The discovery handshake: a machine with --join-secret requests another machine's status by POST /greet on the peer
 * port. Either side may have no certificate yet, so each message is authenticated by a proof instead:
 *
 *   HMAC-SHA-256(scrypt(secret), "asks" or "answers" │ keying material of this TLS session (RFC 5705) │ the caller's ID, or the response)
 *
 * A man in the middle has two sessions with different keying material, so a proof from one is invalid on the other. The
 * caller proves itself first, so an attacker who connects gets nothing for offline guessing. An attacker who is dialed
 * does get a proof, which is why the secret is long and the key derivation slow.
 */

import { createHmac, scrypt, timingSafeEqual } from "node:crypto";
import type { IncomingMessage, RequestListener } from "node:http";
import type { TLSSocket } from "node:tls";
import { exchangeAnonymously, specOf } from "@quorate/host/peers/http-client";
import { SMALL_BODY_BYTES } from "@quorate/host/peers/limits";
import { ROUTES } from "@quorate/host/peers/routes";
import { machineNames } from "@quorate/host/system/dns";
import type { PeerStatus } from "@quorate/lifecycle/bootstrap/peer-status";
import type { DiscoveryNetwork, Endpoint } from "@quorate/lifecycle/bootstrap/secret-discovery";
import { headerOf, idOf } from "@quorate/lifecycle/identity/compatibility";
import { idText } from "@quorate/membership";
import type { Timers } from "@quorate/platform";
import { anonymousRouter, type PeerCall } from "../peers/router.ts";

const PROOF_HEADER = "x-quorate-proof";
const RESPONSE_TIMEOUT_MS = 3000;
const PURPOSE = "EXPORTER-quorate-greeting";
const ID_HEADER = "x-server-from";

export class Handshakes implements DiscoveryNetwork {
  readonly #key: Buffer;
  readonly #timers: Timers;
  readonly #isObserver: boolean;

  /** An observer says that it is one, because a recovery refuses to run on a machine that a member calls. */
  static of(secret: string, timers: Timers, isObserver = false): Promise<Handshakes> {
    return new Promise((resolve, reject) => {
      scrypt(secret, PURPOSE, 32, (error, key) =>
        error === null ? resolve(new Handshakes(key, timers, isObserver)) : reject(error),
      );
    });
  }

  private constructor(key: Buffer, timers: Timers, isObserver: boolean) {
    this.#isObserver = isObserver;
    this.#key = key;
    this.#timers = timers;
  }

  addresses(host: string): Promise<readonly string[]> {
    return machineNames.addresses(host);
  }

  /**
   * Performs the handshake. Rejects with a user-facing Error unless a machine with the same secret responds. `id` is
   * the caller's member ID, or 0n if it is not a member.
   */
  async handshake({ host, port }: Endpoint, id = 0n): Promise<PeerStatus> {
    const url = { scheme: "https", host, port, path: "", text: `${host}, port ${port}` } as const;
    let material: Buffer = Buffer.alloc(0);
    const spec = specOf("greet", RESPONSE_TIMEOUT_MS, {
      headers: { [ID_HEADER]: idText(id) },
      boundHeaders: (socket) => {
        material = materialOf(socket);
        return { [PROOF_HEADER]: this.#proof("asks", material, Buffer.from(idText(id))) };
      },
      limitBytes: SMALL_BODY_BYTES,
    });
    const answer = await exchangeAnonymously(url, spec, () => null, this.#timers, this.#isObserver);
    if (!this.#isProven(answer, "answers", material, answer.body))
      throw new Error("it has another --join-secret, or none");
    return JSON.parse(answer.body.toString("utf8"));
  }

  /** True if the sender of a request over TLS has proved that it knows the join secret. */
  isProvenBy(request: IncomingMessage): boolean {
    if (request.socket.destroyed) return false;
    const id = Buffer.from(headerOf(request.headers, ID_HEADER));
    return this.#isProven(request, "asks", materialOf(request.socket as TLSSocket), id);
  }

  /** Responds to a caller that has proved that it knows the join secret. */
  answer({ request, respond }: PeerCall, status: (id: bigint) => PeerStatus): void {
    const body = Buffer.from(JSON.stringify(status(idOf(headerOf(request.headers, ID_HEADER)) ?? 0n)));
    const proof = this.#proof("answers", materialOf(request.socket as TLSSocket), body);
    respond({ status: 200, headers: { [PROOF_HEADER]: proof }, body });
  }

  /** Returns the peer port router of a machine that serves only discovery handshakes. */
  router(status: (id: bigint) => PeerStatus): RequestListener {
    return anonymousRouter({
      handlers: { greet: (call) => this.answer(call, status) },
      timers: this.#timers,
      provesJoinSecret: (request) => this.isProvenBy(request),
    });
  }

  #proof(role: "asks" | "answers", material: Buffer, body: Buffer): string {
    return createHmac("sha256", this.#key).update(role).update(material).update(body).digest("hex");
  }

  #isProven(
    { headers }: Pick<IncomingMessage, "headers">,
    role: "asks" | "answers",
    material: Buffer,
    body: Buffer,
  ): boolean {
    const shown = Buffer.from(String(headers[PROOF_HEADER]));
    const right = Buffer.from(this.#proof(role, material, body));
    return shown.length === right.length && timingSafeEqual(shown, right);
  }
}

function materialOf(secure: TLSSocket): Buffer {
  return secure.exportKeyingMaterial(32, PURPOSE, Buffer.from(ROUTES.greet.path));
}
