/** The headers in which a probe and its response carry a member's vitals. etcd ignores them. */
import type { IncomingHttpHeaders } from "node:http";
import { headerOf, idOf, type LocalIdentity } from "@quorate/lifecycle/identity/compatibility";
import type { Vitals } from "@quorate/member";
import { idText } from "@quorate/membership";
import { nullOnError } from "@quorate/platform";

const VITALS_HEADER = "x-quorate-vitals";
const PADDING_HEADER = "x-quorate-padding";
/** Longer than a packet on Ethernet. */
const PADDING = "0".repeat(2000);

export interface ReceivedVitals {
  readonly from: bigint;
  readonly vitals: Vitals;
  readonly isPadded: boolean;
}

export function vitalsHeaders(
  { clusterId, memberId }: Pick<LocalIdentity, "clusterId" | "memberId">,
  vitals: Vitals,
  isPadded: boolean,
): Record<string, string> {
  const text = JSON.stringify({ cluster: idText(clusterId), from: idText(memberId), ...vitals });
  return { [VITALS_HEADER]: text, ...(isPadded && { [PADDING_HEADER]: PADDING }) };
}

/** Returns null if the vitals are absent, malformed or of another cluster. Their sender then counts as an etcd member does. */
export function vitalsIn(headers: IncomingHttpHeaders, clusterId: bigint): ReceivedVitals | null {
  const text = headerOf(headers, VITALS_HEADER);
  const fields: Record<string, unknown> | null = text === "" ? null : nullOnError(() => JSON.parse(text));
  if (fields?.cluster !== idText(clusterId)) return null;

  const { term, lastIndex } = fields;
  const from = typeof fields.from === "string" ? idOf(fields.from) : null;
  if (from === null || !isCount(term) || !isCount(lastIndex)) return null;

  const vitals: Vitals = {
    term,
    lastIndex,
    isServing: fields.isServing === true,
    isImpaired: fields.isImpaired === true,
    isWaiting: fields.isWaiting === true,
    isWaitingLong: fields.isWaitingLong === true,
    isStarved: fields.isStarved === true,
    isSendingSnapshot: fields.isSendingSnapshot === true,
    wantsNewLeader: fields.wantsNewLeader === true,
  };
  return { from, vitals, isPadded: PADDING_HEADER in headers };
}

function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}
