/** The handler of POST /members/identity (lifecycle/src/identity/identity-protocol.ts). */
import {
  type Answer,
  INQUIRY_BYTES_MAX,
  type Question,
  questionIn,
} from "@quorate/lifecycle/identity/identity-protocol";
import { json, text } from "../http/responses.ts";
import { readSmallBody } from "./dialer.ts";
import type { PeerCall } from "./router.ts";

const IDLE_TIMEOUT_MS = 5000;

/** Creates the route handler. `answer` returns null if the member is stopping. */
export function identityRoute(answer: (question: Question) => Promise<Answer> | null): (call: PeerCall) => void {
  return ({ request, respond }) => {
    readSmallBody(request, { idleTimeoutMs: IDLE_TIMEOUT_MS, sizeBytes: INQUIRY_BYTES_MAX }, (body) => {
      const question = body === null ? null : questionIn(body.toString("utf8"));
      if (question === null) return respond(text(400, "malformed question\n"));
      const answered = answer(question);
      if (answered === null) return respond(text(503, "this member is stopping\n"));
      void answered.then((each) => respond(json(200, JSON.stringify(each))));
    });
  };
}
