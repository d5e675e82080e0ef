/** Formats the plan and the outcome of a CA rotation. Names and addresses come from certificates, so they are escaped. */

import { utcTimeText } from "@quorate/platform/formats";
import type { ObserverPin, OldClientList, Pins, RotationStatus } from "@quorate/server/rotation-requests";
import { shownText } from "./credential-table.ts";
import { alignedText } from "./expiry-report.ts";

/** `program` is what the user types to run `quorate`. */
export function pinsText({ members, observers, downIds }: Pins, program: string): string {
  const shown = (key: string): string => `key ${key.slice(0, 16)}`;
  const rows = [
    ...members.map(({ id, name, peerUrl, key }) => [
      "member",
      name,
      peerUrl,
      shown(key) + (downIds.includes(id) ? "  down" : ""),
    ]),
    ...observers.map(({ name, address, key }) => ["observer", name || "-", address, shown(key)]),
  ];
  return [
    "Only these machines get certificates of the new CA:",
    indentedTable(rows),
    ...(downIds.length === 0
      ? []
      : [`If a member's disk is not in your hands, first run:  ${program} cluster remove NAME`]),
    ...(observers.length === 0 ? [] : [`If an observer is not yours, first run:  ${program} cluster revoke NAME`]),
  ].join("\n");
}

/** Returns a line for the members, and one for the observers, that still have certificates of the old CA. */
export function waitingText({ waitingMembers, waitingObservers }: RotationStatus): string[] {
  const nameOf = ({ name, address }: ObserverPin): string => name || address;
  const listOf = (names: readonly string[]): string => names.map(shownText).join(", ");
  return [
    waitingMembers.length > 0 &&
      `Members that get their certificate, and delete the old key, when they start: ${listOf(waitingMembers)}`,
    waitingObservers.length > 0 &&
      `Observers that get their certificate when they reconnect: ${listOf(waitingObservers.map(nameOf))}`,
  ].filter((line) => line !== false);
}

export function oldClientsText({ clients, silentMembers, hasObservers }: OldClientList): string {
  const rows = clients.map(({ name, seenAtMs, address }) =>
    seenAtMs === null
      ? [name, "issued, not renewed, and not seen since the rotation"]
      : [name, `connected ${utcTimeText(seenAtMs)} from ${address}`],
  );
  const unasked =
    silentMembers.length === 0 ? "" : `\nNot counted: connections to ${silentMembers.map(shownText).join(", ")}.`;
  const list =
    rows.length === 0
      ? "No client is known to use the old CA."
      : `Clients that still use the old CA:\n${indentedTable(rows)}`;
  const atObservers = hasObservers
    ? '\nNot counted: connections to observers. While an observer has old clients, it logs "clients still use the old CA" once a minute.'
    : "";
  return list + unasked + atObservers;
}

function indentedTable(rows: readonly (readonly string[])[]): string {
  // The empty first column indents each row by the gap between columns.
  return alignedText(rows.map((row) => ["", ...row.map(shownText)]));
}
