/**
 * The HTTP client and handler for split-brain detection (lifecycle/src/identity/split-brain-detector.ts), with and without
 * client certificates.
 */
import {
  type CallerSummary,
  callerSummaryIn,
  type SplitDetector,
  type Summary,
  summaryIn,
} from "@quorate/lifecycle/identity/split-brain-detector";
import { idText, parseUrl } from "@quorate/membership";
import { type Timers, throwIfBroken } from "@quorate/platform";
import { MEMBER_NAME } from "../config/address-flag.ts";
import { json } from "../http/responses.ts";
import type { ServerCheck } from "../tls/dial.ts";
import { Dialer, readSmallBody } from "./dialer.ts";
import { HttpClient, type RequestSpec, textOf } from "./http-client.ts";
import type { PeerClient } from "./peer-client.ts";
import type { PeerCall } from "./router.ts";
import { ROUTES } from "./routes.ts";

const SUMMARY_BYTES = 2048;
const IDLE_TIMEOUT_MS = 5000;

/**
 * Handles the `summary` route, on which two processes exchange descriptions of their clusters to detect a split brain.
 * The caller needs no certificate.
 */
export function handleSummary(detector: SplitDetector, { request, respond }: PeerCall): void {
  readSmallBody(request, { idleTimeoutMs: IDLE_TIMEOUT_MS, sizeBytes: SUMMARY_BYTES }, (body) => {
    const caller = body === null ? null : callerSummaryIn(body.toString("utf8"));
    const answer = caller && detector.answer(caller);
    respond(answer === null ? json(caller === null ? 400 : 503, "") : json(200, JSON.stringify(answer)));
  });
}

/**
 * Detects a split brain: sends a short description of our cluster to the process at `own.claimedUrl`, and resolves with
 * the description of its cluster. Resolves with null if no cluster responds there. `timeoutMs` applies to each round
 * trip. Never rejects.
 */
export async function exchangeSummary(
  client: PeerClient,
  own: CallerSummary,
  timeoutMs: number,
): Promise<Summary | null> {
  const outcome = await client.summary(own, timeoutMs);
  if (outcome.kind === "answered") return outcome.summary;
  if (outcome.kind === "unreachable") {
    const isUntrusted = /signed by unknown authority|revoked/.test(outcome.message);
    return isUntrusted ? exchangeWithoutCertificates(own, client.http.timers, timeoutMs) : null;
  }
  const list = await client.members([own.claimedUrl], timeoutMs);
  return list.kind === "answered" ? { clusterId: idText(list.clusterId), memberCount: list.members.length } : null;
}

/**
 * Retries the split-brain probe without a client certificate. Only members that use a built-in CA accept such callers,
 * so the request is not sent to any other server.
 */
async function exchangeWithoutCertificates(
  own: CallerSummary,
  timers: Timers,
  timeoutMs: number,
): Promise<Summary | null> {
  const url = parseUrl(own.claimedUrl);
  if (url.path !== "") return null;
  // A member of an earlier release does not respond with a cluster summary, but its certificate shows that it belongs
  // to another cluster.
  let fallback: Summary | null = null;
  const check: ServerCheck = ([shown]) => {
    if (!shown?.subject.endsWith(`CN=${MEMBER_NAME}`)) return { text: "no member", code: "CERT_REJECTED" };
    fallback = { clusterId: "" };
    return null;
  };
  const body = Buffer.from(JSON.stringify(own));
  const spec: RequestSpec = { method: "POST", path: ROUTES.summary.path, body, timeoutMs, limitBytes: SUMMARY_BYTES };
  const answer = await new HttpClient(new Dialer(check, timeoutMs, timers)).exchange(url, spec).catch(throwIfBroken);
  return (answer ? summaryIn(textOf(answer.body)) : null) ?? fallback;
}
