/** The output of `quorate cluster revoke`: what is revoked, who enforces it, and what the operator should do next. */

import type { Confirmation, Credential, Revocation } from "@quorate/api/messages";
import { isAcknowledged } from "@quorate/lifecycle/pki/registry-quorum";
import { utcTimeText } from "@quorate/platform/formats";
import { shellQuote } from "../connection/suggested-commands.ts";
import { counted } from "../session/output-format.ts";
import { shownName } from "./credential-table.ts";
import type { RevocationOutcome } from "./registry-client.ts";

/** The maximum number of items in a list. The rest are counted. */
const ITEMS_SHOWN = 20;

/** Says what the revocations cover. `verb` begins the sentence. */
export function planLines({ revocations, covered }: RevocationOutcome, verb: string): string[] {
  const broad = revocations.find(({ kind }) => kind === "name" || kind === "address");
  const lines = listed(
    covered.map((each) => `  ${describe(each)}${each.state === "revoked" ? ", was already revoked" : ""}`),
  );
  if (broad === undefined) return [`${verb}:`, ...(lines.length > 0 ? lines : revocations.map(unrecorded))];
  const whose = broad.kind === "name" ? "the client" : "observers with the address";
  const head = `${verb} every certificate issued so far to ${whose} ${shownName(broad.value)}`;
  return lines.length === 0 ? [`${head}. None is on record, so check the spelling.`] : [`${head}:`, ...lines];
}

function unrecorded({ label, value }: Revocation): string {
  return `  ${label}, ID ${shownName(value)}`;
}

function describe({ kind, id, name, address, expiresAtMs }: Credential): string {
  const holder = [kind, shownName(name), address === "" || address === name ? "" : `at ${shownName(address)}`];
  return `${holder.filter((each) => each !== "").join(" ")}, ID ${shownName(id)}, until ${utcTimeText(expiresAtMs)}`;
}

/** `isEnforced` is true if every member and observer enforces the revocation, or will before it serves again. */
export function confirmationReport({ confirmations, hasQuorum }: RevocationOutcome): {
  readonly lines: readonly string[];
  readonly isEnforced: boolean;
} {
  const namesOf = (those: readonly Confirmation[]): string =>
    listed(those.map(({ role, id, name }) => `${role === "observer" ? "observer " : ""}${shownName(name || id)}`)).join(
      ", ",
    );
  const confirmed = confirmations.filter(({ state }) => state === "confirmed");
  const unreachable = confirmations.filter(({ state }) => state !== "confirmed");
  const observerCount = confirmed.filter(({ role }) => role === "observer").length;
  const observers = observerCount === 0 ? "" : ` and ${counted(observerCount, "observer")}`;
  const lines = [`Confirmed by ${counted(confirmed.length - observerCount, "member")}${observers}.`];
  if (unreachable.length > 0) {
    const later = hasQuorum
      ? " One that is down learns of it before it serves; one that is cut off, when it reconnects."
      : "";
    lines.push(`No confirmation from ${namesOf(unreachable)}.${later}`);
  }
  if (!hasQuorum && isAcknowledged(confirmations, false)) {
    lines.push(
      "With a witness, those members could later serve without the others, so the revocation can be lost: start or remove them, and run the command again.",
    );
  } else if (!hasQuorum)
    lines.push("A majority of the voters has NOT confirmed, so the revocation can be lost: run the command again.");
  return { lines, isEnforced: hasQuorum };
}

/**
 * Returns what the operator should still consider. `commandFor` completes the words after `quorate cluster` to a
 * command for the same cluster; `isLocalOnly` marks a command that works only on a voter's machine.
 */
export function adviceAfter(
  { revocations, covered, related }: RevocationOutcome,
  commandFor: (words: string, isLocalOnly?: boolean) => string,
): string[] {
  const why: Readonly<Record<string, string>> = {
    client: "Another certificate of this client is still valid",
    observer: "An observer has joined with this token, and stays",
  };
  const lines = listed(
    related.map((each) => {
      const reason = why[each.kind] ?? "The token with which it joined still admits observers";
      return `${reason} (${describe(each)}):  ${commandFor(`revoke ${shellQuote(shownName(each.id))}`)}`;
    }),
  );
  const observers = covered.filter(({ kind }) => kind === "observer");
  const isUnrecorded = observers.length === 0 && revocations.some(({ kind }) => kind === "address");
  if (isUnrecorded || observers.some(({ tokenId }) => tokenId === ""))
    lines.push("Its join token is not on record. If that has not expired, it admits observers: revoke it by its text.");
  if (observers.length > 0) lines.push("An observer keeps the data that it has, password hashes included.");
  const isToken = revocations.some(({ kind }) => kind === "token");
  if (!isToken && covered.some(({ kind }) => kind === "member")) {
    lines.push(
      `If it was a voter, its disk may hold the CA key, which can issue new certificates. To replace that key, on a voter's machine:  ${commandFor("certificates --rotate-ca", true)}`,
    );
  }
  return lines;
}

function listed(items: readonly string[]): string[] {
  const restCount = items.length - ITEMS_SHOWN;
  return restCount > 0 ? [...items.slice(0, ITEMS_SHOWN), `and ${restCount} more`] : [...items];
}
