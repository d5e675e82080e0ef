/** Formats the plan and the outcome of a CA rotation. */

import type { ObserverPin, OldClientList, Pins, RotationStatus } from "@quorate/host/pki/rotation-requests";
import { utcTimeText } from "@quorate/platform/formats";
import { alignedLines } from "../session/output-format.ts";

/** `program` is what the user types to run `quorate`. */
export function pinsLines({ members, observers, downIds }: Pins, program: string): string[] {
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
    ...indentedTable(rows),
    downIds.length > 0 && `If a member's disk is not in your hands, first run:  ${program} cluster remove NAME`,
    observers.length > 0 && `If an observer is not yours, first run:  ${program} cluster revoke NAME`,
  ].filter((line) => line !== false);
}

/** Returns a line for the members, and one for the observers, that still have certificates of the old CA. */
export function waitingText({ waitingMembers, waitingObservers }: RotationStatus): string[] {
  const nameOf = ({ name, address }: ObserverPin): string => name || address;
  return [
    waitingMembers.length > 0 &&
      `Members that get their certificate, and delete the old key, when they start: ${waitingMembers.join(", ")}`,
    waitingObservers.length > 0 &&
      `Observers that get their certificate when they reconnect: ${waitingObservers.map(nameOf).join(", ")}`,
  ].filter((line) => line !== false);
}

export function oldClientsLines({ clients, silentMembers, hasObservers }: OldClientList): string[] {
  const rows = clients.map(({ name, seenAtMs, address }) =>
    seenAtMs === null
      ? [name, "issued, not renewed, and not seen since the rotation"]
      : [name, `connected ${utcTimeText(seenAtMs)} from ${address}`],
  );
  return [
    rows.length === 0 ? "No client is known to use the old CA." : "Clients that still use the old CA:",
    ...indentedTable(rows),
    silentMembers.length > 0 && `Not counted: connections to ${silentMembers.join(", ")}.`,
    hasObservers &&
      'Not counted: connections to observers. While an observer has old clients, it logs "clients still use the old CA" once a minute.',
  ].filter((line) => line !== false);
}

function indentedTable(rows: readonly (readonly string[])[]): string[] {
  // The empty first column indents each row by the gap between columns.
  return alignedLines(rows.map((row) => ["", ...row]));
}
