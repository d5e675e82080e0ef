/** The handler of POST /members/identity (lifecycle/src/identity/identity-protocol.ts). */
import {
  type IdentityRequest,
  type IdentityResponse,
  INQUIRY_BYTES_MAX,
  parseIdentityRequest,
} from "@quorate/lifecycle/identity/identity-protocol";
import { json, text } from "../http/responses.ts";
import { readSmallBody } from "./dialer.ts";
import type { PeerCall } from "./router.ts";

const IDLE_TIMEOUT_MS = 5000;

/** Creates the route handler. `answer` returns null if the member is stopping, or tells this caller nothing. */
export function identityRoute(
  answer: (question: IdentityRequest) => Promise<IdentityResponse> | IdentityResponse | null,
): (call: PeerCall) => void {
  return ({ request, respond }) => {
    readSmallBody(request, { idleTimeoutMs: IDLE_TIMEOUT_MS, sizeBytes: INQUIRY_BYTES_MAX }, (body) => {
      const question = body === null ? null : parseIdentityRequest(body.toString("utf8"));
      if (question === null) return respond(text(400, "malformed question\n"));
      const answered = answer(question);
      if (answered === null) return respond(text(503, "no answer\n"));
      void Promise.resolve(answered).then((each) => respond(json(200, JSON.stringify(each))));
    });
  };
}
