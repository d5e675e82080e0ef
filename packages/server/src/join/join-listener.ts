/**
 * The HTTP side of the join service (lifecycle/src/join): serves POST /join on peer connections that have shown no certificate.
 * With --join-secret a machine may also make the discovery handshake (bootstrap/discovery-handshake.ts), and is given a join token in return.
 */

import type { TLSSocket } from "node:tls";
import { statusOfMember } from "@quorate/lifecycle/bootstrap/peer-status";
import type { SplitDetector } from "@quorate/lifecycle/identity/split-detector";
import {
  type JoinRequest,
  JoinService,
  type JoinServiceOptions,
  type ObserverRequest,
} from "@quorate/lifecycle/join/join-service";
import { admitObserver } from "@quorate/lifecycle/join/observer-admission";
import { parseUrl } from "@quorate/membership";
import type { Timers } from "@quorate/platform";
import type { Handshakes } from "../bootstrap/discovery-handshake.ts";
import { PeerHttpServer } from "../http/peer-http-server.ts";
import { json } from "../http/responses.ts";
import { readSmallBody } from "../peers/dialer.ts";
import { anonymousRouter, type PeerCall } from "../peers/router.ts";
import { answerSummary } from "../peers/split-brain-probe.ts";
import type { Authority } from "../pki/built-in-ca.ts";
import { observerRequestOf, verifyRenewal } from "./observer-certificate-request.ts";

interface JoinListenerOptions extends Omit<JoinServiceOptions, "admitObserver"> {
  readonly authority: Authority;
  readonly timers: Timers;
  readonly splits: SplitDetector;
  /** Default: handshakes are rejected. */
  readonly handshakes?: Handshakes | null;
}

const SILENCE_MS = 5_000;
const HEAD_MS = 5_000;

export class JoinListener {
  readonly #service: JoinService;
  readonly #http: PeerHttpServer;

  constructor(options: JoinListenerOptions) {
    this.#service = new JoinService({
      ...options,
      admitObserver: (asked) => admitObserver(asked, { ...options, verifyRenewal }),
    });
    const { handshakes = null, timers } = options;
    const raw = anonymousRouter({
      handlers: {
        join: (call) => this.#join(call),
        summary: (call) => answerSummary(options.splits, call),
        ...(handshakes && { greet: (call) => handshakes.answer(call, (id) => statusOfMember(options, id)) }),
      },
      timers,
      provesJoinSecret: (request) => handshakes?.isProvenBy(request) === true,
    });
    this.#http = new PeerHttpServer({ raw }, null, HEAD_MS);
  }

  /** Takes over a connection that has shown no certificate. */
  accept(socket: TLSSocket): void {
    this.#http.accept(socket, socket, Buffer.alloc(0));
  }

  #join({ request, respond }: PeerCall): void {
    readSmallBody(request, { silenceMs: SILENCE_MS }, (body) => {
      const asked = body === null ? null : joinRequestIn(body.toString("utf8"));
      if (asked === null) return respond(json(400, ""));
      void this.#service.answer(asked).then((answer) => respond(json(200, JSON.stringify(answer))));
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
