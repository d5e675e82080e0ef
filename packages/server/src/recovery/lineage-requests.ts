/** Answers the members of a replaced cluster on the peer port. lineage.ts says what they are told. */

import type { IncomingMessage, ServerResponse } from "node:http";
import { lineageOf, newsFor } from "@quorate/lifecycle/disaster-recovery/lineage";
import { POSITION_HEADER, positionIn } from "@quorate/lifecycle/disaster-recovery/unmerged-writes";
import { headerOf, SUPERSEDED_HEADER, SUPERSEDED_TEXT } from "@quorate/lifecycle/identity/compatibility";
import type { MemberView } from "@quorate/member";
import { urlsOf } from "../peers/dialer.ts";
import { LINEAGE_PATH } from "../peers/peer-client.ts";
import type { UnmergedFile } from "./unmerged-file.ts";

/** Answers a request to the peer port if it is by a member of a cluster that was replaced. False: it is not, and has no answer yet. */
export function answerSuperseded(
  member: MemberView,
  unmerged: UnmergedFile,
  request: IncomingMessage,
  response: ServerResponse,
): boolean {
  const { headers } = request;
  const clusterId = headerOf(headers, "x-etcd-cluster-id");
  const news = newsFor(member, clusterId, headerOf(headers, "x-server-from"));
  if (news === null) return false;
  const position = positionIn(headerOf(headers, POSITION_HEADER));
  const peerUrl = urlsOf([headerOf(headers, "x-peerurls")])?.[0]?.text;
  if (position !== null && peerUrl !== undefined)
    unmerged.heard(lineageOf(member.state)!, { ...position, clusterId, peerUrl });
  request.on("error", () => {}).resume();
  if (request.url === LINEAGE_PATH) {
    response.writeHead(200, { "content-type": "application/json" }).end(JSON.stringify(news));
  } else {
    const status = request.method === "GET" ? 410 : 403;
    response
      .writeHead(status, { connection: "close", [SUPERSEDED_HEADER]: JSON.stringify(news) })
      .end(`${SUPERSEDED_TEXT}\n`);
  }
  return true;
}
