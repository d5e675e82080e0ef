/**
 * Formats what the built-in CA has issued, for `quorate cluster certificates` and `quorate cluster revoke`. Observers
 * choose their own names and addresses, so every cell is escaped.
 */

import type { Credential, Revocation } from "@quorate/api/messages";
import { quoted } from "@quorate/platform";
import { utcTimeText } from "@quorate/platform/formats";
import { alignedLines } from "../session/output-format.ts";
import type { Listing } from "./registry-client.ts";

const NAME_LENGTH_SHOWN = 64;

/** Formats a name from the cluster for a terminal: unchanged if it is plain, and otherwise quoted and escaped. */
export function shownName(text: string): string {
  const short = text.length > NAME_LENGTH_SHOWN ? `${text.slice(0, NAME_LENGTH_SHOWN)}...` : text;
  return /^[\w.@:-]*$/.test(short) ? short : quoted(short);
}

function credentialTable(credentials: readonly Credential[], moreRows: readonly string[][]): string[] {
  const rows = credentials.map((each) => [
    each.kind,
    shownName(each.name),
    shownName(each.address),
    shownName(each.id),
    utcTimeText(each.expiresAtMs),
    each.state === "revoked" ? revokedText(each) : each.state,
  ]);
  const sorted = [...rows, ...moreRows].sort((a, b) => a[0]!.localeCompare(b[0]!) || a[1]!.localeCompare(b[1]!));
  return alignedLines([["ISSUED", "TO", "ADDRESS", "ID", "UNTIL", "STATE"], ...sorted]);
}

/**
 * Returns the table of what was issued and revoked, or no line if there is nothing to list. It leaves out the current
 * members, which the expiry report shows, and join tokens that have expired.
 */
export function listingLines({ credentials, revocations }: Listing): string[] {
  const shown = credentials.filter(({ kind, state }) =>
    kind === "member" ? state === "unlisted" || state === "revoked" : !(kind.endsWith("token") && state === "expired"),
  );
  const ids = new Set(shown.map(({ id }) => id));
  const others = revocations.filter(({ value }) => !ids.has(value)).map(revocationRow);
  return shown.length + others.length === 0 ? [] : credentialTable(shown, others);
}

/** Returns the row of a revoked name or address, or of a revoked credential that is not on record. */
function revocationRow(revocation: Revocation): string[] {
  const { kind, value, label } = revocation;
  const state = revokedText(revocation);
  if (kind === "name") return ["client", shownName(value), "", "all earlier", "", state];
  if (kind === "address") return ["observer", "", shownName(value), "all earlier", "", state];
  const [, holderKind = "", holder = ""] = /^(\w+(?: token)?) ?(.*)$/s.exec(label) ?? [];
  return [holderKind, shownName(holder), "", shownName(value), "", state];
}

export function revokedText({ revokedAtMs, revokedBy }: Pick<Revocation, "revokedAtMs" | "revokedBy">): string {
  return `revoked ${utcTimeText(revokedAtMs)} by ${revokedBy}`;
}
