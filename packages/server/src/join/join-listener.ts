/**
 * The HTTP side of the join service (lifecycle/src/join). It serves POST /join on peer connections without a client
 * certificate. With --join-secret, a machine can also perform the discovery handshake
 * (bootstrap/discovery-handshake.ts), and receives a join token in return.
 */

import type { TLSSocket } from "node:tls";
import { hostIn } from "@quorate/host/config/join-flags";
import { SMALL_BODY_BYTES } from "@quorate/host/peers/limits";
import type { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import { statusOfMember } from "@quorate/lifecycle/bootstrap/peer-status";
import type { SplitDetector } from "@quorate/lifecycle/identity/split-brain-detector";
import {
  type JoinRequest,
  JoinService,
  type JoinServiceOptions,
  type ObserverRequest,
} from "@quorate/lifecycle/join/join-service";
import { admitObserver } from "@quorate/lifecycle/join/observer-admission";
import { type Check, either, isText, listOf, oneOf, optional, parsed, shape } from "@quorate/lifecycle/json-shapes";
import { parseUrl } from "@quorate/membership";
import type { Timers } from "@quorate/platform";
import type { Handshakes } from "../bootstrap/discovery-handshake.ts";
import { PeerHttpServer } from "../http/peer-http-server.ts";
import { summaryHandler } from "../peers/identity-routes.ts";
import { anonymousRouter, jsonHandler, type PeerAudit } from "../peers/router.ts";
import { verifyRenewal } from "./observer-certificate-request.ts";

interface JoinListenerOptions extends Omit<JoinServiceOptions, "admitObserver"> {
  readonly authority: BuiltInCa;
  readonly timers: Timers;
  readonly splits: SplitDetector;
  readonly audit?: PeerAudit | undefined;
  /** Handles discovery handshakes. If null, they are rejected. */
  readonly handshakes: Handshakes | null;
}

const HEAD_MS = 5_000;

/** Returns the function that takes over a connection which has presented no client certificate. */
export function joinAcceptor(options: JoinListenerOptions): (socket: TLSSocket) => void {
  const { authority, handshakes } = options;
  const service = new JoinService({
    ...options,
    admitObserver: (asked) =>
      admitObserver(asked, {
        ...options,
        verifyRenewal: (proof, hosts) => verifyRenewal(proof, hosts, authority.certificates.join("")),
      }),
  });
  const join = jsonHandler(joinRequestIn, SMALL_BODY_BYTES, async (asked, { audit }) => {
    audit?.({ fields: { wants: asked.wants, peer_url: asked.wants === "observer" ? undefined : asked.peerUrl } });
    const answer = await service.answer(asked);
    const isPostponed = answer.kind === "later" || answer.kind === "elsewhere";
    audit?.({ outcome: answer.kind === "refused" ? "denied" : isPostponed ? "failed" : "ok" });
    return answer;
  });
  const raw = anonymousRouter({
    ...options,
    handlers: {
      join,
      summary: summaryHandler(options.splits),
      ...(handshakes && { greet: (call) => handshakes.answer(call, (id) => statusOfMember(options, id)) }),
    },
    provesJoinSecret: (request) => handshakes?.isProvenBy(request) === true,
  });
  const server = new PeerHttpServer({ raw }, null, HEAD_MS);
  return (socket) => server.accept(socket, socket, Buffer.alloc(0));
}

/** Parses a join request. Returns null if it is malformed. */
export function joinRequestIn(text: string): JoinRequest | ObserverRequest | null {
  const isTime: Check = (value) => typeof value === "number";
  const isHost: Check = (value) => typeof value === "string" && hostIn(value) === value;
  const isUrl: Check = (value) => typeof value === "string" && parseUrl(value).text !== "";
  const wants = oneOf("certificate", "place", "vote");
  const isOfMember = shape({
    wants,
    code: isText,
    peerUrl: isUrl,
    publicKey: optional(isText),
    nowMs: optional(isTime),
  });
  const isRenewal = shape({ code: oneOf(undefined), certificate: isText, signature: isText });
  const proof = either(shape({ code: isText, publicKey: isText }), isRenewal);
  const isOfObserver = shape({ wants: oneOf("observer"), hosts: listOf(isHost, Infinity), nowMs: isTime, proof });
  const asked = parsed<JoinRequest | ObserverRequest>(text, either(isOfMember, isOfObserver));
  return asked === null || asked.wants === "observer" ? asked : { ...asked, peerUrl: parseUrl(asked.peerUrl).text };
}
