/**
 * The HTTP side of the join service (lifecycle/src/join): serves POST /join on peer connections that have shown no certificate.
 * With --join-secret a machine may also make the discovery handshake (bootstrap/handshake.ts), and is given a join token in return.
 */

import type { IncomingMessage, ServerResponse } from "node:http";
import type { TLSSocket } from "node:tls";
import { statusOfMember } from "@quorate/lifecycle/bootstrap/peer-status";
import {
  type JoinRequest,
  JoinService,
  type JoinServiceOptions,
  type ObserverRequest,
} from "@quorate/lifecycle/join/join-service";
import { parseUrl } from "@quorate/membership";
import type { Handshakes } from "../bootstrap/handshake.ts";
import { MemberRequests } from "../http/member-requests.ts";
import { readSmallBody } from "../peers/dialer.ts";
import type { Authority } from "../pki/authority.ts";
import { admitObserver, observerRequestOf } from "./observer-admission.ts";

interface JoinListenerOptions extends Omit<JoinServiceOptions, "admitObserver"> {
  readonly authority: Authority;
  /** Default: handshakes are rejected. */
  readonly handshakes?: Handshakes | null;
}

const SILENCE_MS = 5_000;
const HEAD_MS = 5_000;

export class JoinListener {
  readonly #options: JoinListenerOptions;
  readonly #service: JoinService;
  readonly #http: MemberRequests;

  constructor(options: JoinListenerOptions) {
    this.#options = options;
    this.#service = new JoinService({ ...options, admitObserver: (asked) => admitObserver(asked, options) });
    this.#http = new MemberRequests({ raw: (request, response) => this.#serve(request, response) }, null, HEAD_MS);
  }

  /** Takes over a connection that has shown no certificate. */
  accept(socket: TLSSocket): void {
    this.#http.accept(socket, socket, Buffer.alloc(0));
  }

  #serve(request: IncomingMessage, response: ServerResponse): void {
    const respond = (status: number, body: string): void => {
      response.writeHead(status, { "content-type": "application/json", connection: "close" }).end(body);
    };
    request.on("error", () => {});
    response.on("error", () => {});
    const { handshakes = null } = this.#options;
    if (handshakes !== null && request.url !== "/join")
      return handshakes.answer(request, response, (id) => statusOfMember(this.#options, id));
    if (request.method !== "POST" || request.url !== "/join") return respond(403, "");
    readSmallBody(request, { silenceMs: SILENCE_MS }, (body) => {
      const asked = body === null ? null : joinRequestIn(body.toString("utf8"));
      if (asked === null) return respond(400, "");
      void this.#service.answer(asked).then((answer) => respond(200, JSON.stringify(answer)));
    });
  }
}

const WANTS: readonly unknown[] = ["certificate", "place", "vote"];

/** Null if the text is no request. */
function joinRequestIn(text: string): JoinRequest | ObserverRequest | null {
  try {
    const fields = JSON.parse(text) as Record<string, unknown>;
    const { code, peerUrl, wants, publicKey, nowMs } = fields;
    if (wants === "observer") return observerRequestOf(fields);
    const isWhole = typeof code === "string" && typeof peerUrl === "string" && WANTS.includes(wants);
    if (!isWhole || (publicKey !== undefined && typeof publicKey !== "string")) return null;
    return {
      code,
      peerUrl: parseUrl(peerUrl).text,
      wants: wants as JoinRequest["wants"],
      ...(publicKey === undefined ? {} : { publicKey }),
      ...(typeof nowMs === "number" ? { nowMs } : {}),
    };
  } catch {
    return null;
  }
}
