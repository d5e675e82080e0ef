/**
 * Logs requests on the peer port: every denial, and every request to a route that is not routine traffic between
 * members. A new route is therefore logged unless it is added to {@link ROUTINE}.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { allows, ROUTES, type RouteName, routeNameOf } from "@quorate/host/peers/routes";
import type { AuditTrail } from "@quorate/member/audit";
import type { AuditNote, PeerAudit } from "../peers/router.ts";
import { remoteEndOf } from "./remotes.ts";

/** The routes that members call all the time, or that only report on a member. */
const ROUTINE: ReadonlySet<string> = new Set<RouteName>([
  ...([
    "message",
    "stream",
    "probe",
    "filesFormat",
    "registry",
    "version",
    "members",
    "hashKv",
    "downgradeEnabled",
  ] as const),
  ...([
    "leaseKeepAlive",
    "leaseTimeToLive",
    "report",
    "stopState",
    "oldClients",
    "lineage",
    "identity",
    "greet",
    "summary",
  ] as const),
]);

export function peerAuditOf(trail: AuditTrail): PeerAudit {
  return (request: IncomingMessage, response: ServerResponse) => {
    const { method = "", url = "", socket, headers } = request;
    const name = routeNameOf(method, url.replace(/\?.*$/s, ""));
    const isRoutine = name === null || ROUTINE.has(name);
    // Read the certificate while the connection is open, but only if the line is certain.
    const known = isRoutine ? null : remoteEndOf(socket);
    let note: AuditNote = {};
    let hasLine = false;
    const log = (status: number | null): void => {
      const outcome =
        note.outcome ??
        (status === null ? "unknown" : status === 401 || status === 403 ? "denied" : status < 400 ? "ok" : "failed");
      if (hasLine || ((note.isRoutine ?? isRoutine) && outcome !== "denied")) return;
      hasLine = true;
      const route = name === null ? null : ROUTES[name];
      const from = String(headers["x-server-from"]);
      trail.record({
        remote: known ?? remoteEndOf(socket),
        via: "peer",
        kind: "admin",
        method: route === null ? "(other)" : `${allows(route, method) ? method : "(other)"} ${route.path}`,
        fields: {
          peer_id: /^[\da-f]{1,16}$/.test(from) ? from : undefined,
          ...note.fields,
          status: status ?? undefined,
        },
        outcome,
      });
    };
    // Node has no event for the start of a response, and a download must be on record before it is complete.
    const writeHead = response.writeHead;
    response.writeHead = function (this: ServerResponse, status: number, ...rest: never[]) {
      log(status);
      return writeHead.call(this, status, ...(rest as []));
    } as ServerResponse["writeHead"];
    response.once("close", () => log(null));
    return (added) => {
      note = { ...note, ...added, fields: { ...note.fields, ...added.fields } };
    };
  };
}
