/**
 * The HTTP side of the join service (lifecycle/src/join). It serves POST /join on peer connections without a client
 * certificate. With --join-secret, a machine can also perform the discovery handshake
 * (bootstrap/discovery-handshake.ts), and receives a join token in return.
 */

import type { TLSSocket } from "node:tls";
import { statusOfMember } from "@quorate/lifecycle/bootstrap/peer-status";
import { supportsWitness } from "@quorate/lifecycle/identity/compatibility";
import type { SplitDetector } from "@quorate/lifecycle/identity/split-brain-detector";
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
import { anonymousRouter, type PeerAudit, type PeerCall } from "../peers/router.ts";
import { handleSummary } from "../peers/split-brain-probe.ts";
import type { BuiltInCa } from "../pki/built-in-ca.ts";
import { observerRequestOf, verifyRenewal } from "./observer-certificate-request.ts";

interface JoinListenerOptions extends Omit<JoinServiceOptions, "admitObserver"> {
  readonly authority: BuiltInCa;
  readonly timers: Timers;
  readonly splits: SplitDetector;
  readonly audit?: PeerAudit | undefined;
  /** Handles discovery handshakes. Default: they are rejected. */
  readonly handshakes?: Handshakes | null;
}

const IDLE_TIMEOUT_MS = 5_000;
const HEAD_MS = 5_000;

export class JoinListener {
  readonly #service: JoinService;
  readonly #http: PeerHttpServer;

  constructor(options: JoinListenerOptions) {
    this.#service = new JoinService({
      ...options,
      admitObserver: (asked) =>
        admitObserver(asked, {
          ...options,
          verifyRenewal: (proof, hosts) => verifyRenewal(proof, hosts, options.authority.certificates.join("")),
        }),
    });
    const { handshakes = null, timers } = options;
    const raw = anonymousRouter({
      handlers: {
        join: (call) => this.#join(call),
        summary: (call) => handleSummary(options.splits, call),
        ...(handshakes && { greet: (call) => handshakes.answer(call, (id) => statusOfMember(options, id)) }),
      },
      timers,
      audit: options.audit,
      provesJoinSecret: (request) => handshakes?.isProvenBy(request) === true,
    });
    this.#http = new PeerHttpServer({ raw }, null, HEAD_MS);
  }

  /** Takes ownership of a connection that has presented no client certificate. */
  accept(socket: TLSSocket): void {
    this.#http.accept(socket, socket, Buffer.alloc(0));
  }

  #join({ request, respond, audit }: PeerCall): void {
    readSmallBody(request, { idleTimeoutMs: IDLE_TIMEOUT_MS }, (body) => {
      const asked = body === null ? null : joinRequestIn(body.toString("utf8"));
      if (asked === null) return respond(json(400, ""));
      audit?.({ fields: { wants: asked.wants, peer_url: "peerUrl" in asked ? asked.peerUrl : undefined } });
      void this.#service.answer(asked, supportsWitness(request.headers)).then((answer) => {
        const isPostponed = answer.kind === "later" || answer.kind === "elsewhere";
        audit?.({ outcome: answer.kind === "refused" ? "denied" : isPostponed ? "failed" : "ok" });
        respond(json(200, JSON.stringify(answer)));
      });
    });
  }
}

const WANTS: readonly unknown[] = ["certificate", "place", "vote"];

/** Parses a join request. Returns null if it is malformed. */
function joinRequestIn(text: string): JoinRequest | ObserverRequest | null {
  try {
    const fields = JSON.parse(text) as Record<string, unknown>;
    const { code: token, peerUrl, wants, publicKey, nowMs } = fields;
    if (wants === "observer") return observerRequestOf(fields);
    const isComplete = typeof token === "string" && typeof peerUrl === "string" && WANTS.includes(wants);
    if (!isComplete || (publicKey !== undefined && typeof publicKey !== "string")) return null;
    return {
      code: token,
      peerUrl: parseUrl(peerUrl).text,
      wants: wants as JoinRequest["wants"],
      ...(publicKey === undefined ? {} : { publicKey }),
      ...(typeof nowMs === "number" ? { nowMs } : {}),
    };
  } catch {
    return null;
  }
}
