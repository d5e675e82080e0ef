/** The member's side of the peer port routes with the credential "own key"; own-key-requests.ts is the other side. */
import type { IncomingMessage } from "node:http";
import { peerCertificateOf } from "@quorate/certificates/machine";
import { json, text } from "@quorate/host/http/responses";
import { readSmallBody } from "@quorate/host/peers/dialer";
import type { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import { nullOnError, throwIfBroken } from "@quorate/platform";
import type { PeerCall } from "../peers/router.ts";

const BODY_LIMITS = { idleTimeoutMs: 5000, sizeBytes: 1024 * 1024 } as const;

/**
 * True if the caller has proved in the TLS handshake that it holds this member's private key. Keys are compared, because
 * any holder of the CA key can issue a certificate with any name or address. Throws if the key cannot be read.
 */
export function hasOwnKey(ca: Pick<BuiltInCa, "certifiesOwnKey">, { socket }: IncomingMessage): boolean {
  const certificate = peerCertificateOf(socket);
  return certificate !== null && ca.certifiesOwnKey(certificate);
}

/**
 * Creates the handler of a route that takes a JSON object and responds with one. If `answer` throws or rejects, the
 * caller gets the error's message with status 409.
 */
export function jsonRoute(
  answer: (request: Readonly<Record<string, unknown>>, call: PeerCall) => object | Promise<object>,
): (call: PeerCall) => void {
  return (call) => {
    readSmallBody(call.request, BODY_LIMITS, async (body) => {
      const request = body === null ? null : objectIn(body);
      if (request === null) return call.respond(text(400, "the request is not a JSON object\n"));
      try {
        call.respond(json(200, JSON.stringify(await answer(request, call))));
      } catch (error) {
        throwIfBroken(error);
        call.respond(text(409, `${(error as Error).message}\n`));
      }
    });
  };
}

function objectIn(body: Buffer): Record<string, unknown> | null {
  const parsed: unknown = nullOnError(() => JSON.parse(body.toString("utf8")));
  return typeof parsed === "object" && !Array.isArray(parsed) ? (parsed as Record<string, unknown> | null) : null;
}
