/** Serves the certificate registry on the peer port. registry-fetch.ts is the other end, and describes the route. */

import { DELTA_HEADER, LOST_HEADER, MAJORITY_HEADER, MEMBER_HEADER } from "@quorate/host/pki/registry-fetch";
import { headerOf } from "@quorate/lifecycle/identity/compatibility";
import type { RegistryService } from "@quorate/lifecycle/pki/registry-service";
import type { PeerCall } from "../peers/router.ts";

/** Handles a request to the route. `selfId` is this member's ID, in hexadecimal. */
export function serveRegistry(service: RegistryService, selfId: string, isObserver: boolean, call: PeerCall): void {
  const { request, response, respond } = call;
  const caller = { id: headerOf(request.headers, MEMBER_HEADER).slice(0, 16), isObserver };
  const digest = headerOf(request.headers, "if-none-match").replaceAll('"', "");
  const asked = {
    digest,
    waits: request.url!.endsWith("?wait"),
    needsMajority: request.url!.endsWith("?majority"),
    acceptsDelta: DELTA_HEADER in request.headers,
  };
  const cancel = service.answer(caller, asked, ({ encoded, wholeDigest, isLost, hasMajority }) =>
    respond({
      status: encoded === null ? 304 : 200,
      headers: {
        [MEMBER_HEADER]: selfId,
        ...(wholeDigest === undefined ? {} : { [DELTA_HEADER]: wholeDigest }),
        ...(isLost ? { [LOST_HEADER]: "true" } : {}),
        ...(hasMajority === true ? { [MAJORITY_HEADER]: "true" } : {}),
      },
      body: encoded ?? "",
    }),
  );
  response.once("close", cancel);
}
