/**
 * Implements the quorate.History service: revision metadata (Stamps), the revision at a given time (Moment), and the
 * versions of a key (Versions). Values are read with etcd's own methods.
 */
import {
  MomentRequest,
  MomentResponse,
  STAMPS_MAX,
  StampsRequest,
  StampsResponse,
  VERSIONS_MAX,
  VersionsRequest,
  VersionsResponse,
} from "@quorate/api/messages";
import { NO_BYTES } from "@quorate/platform";
import { type Method, type ServerCall, StatusCode } from "@quorate/rpc";
import { callerOf } from "../../interceptors/caller-identity.ts";
import { afterRead, headerOf, respond, scheduled, unary } from "../../interceptors/unary-method.ts";
import type { MemberView } from "../../member-view.ts";
import { failWith } from "../../responses/respond.ts";
import { checkWatch } from "../../state-machine/key-permissions.ts";

export function historyMethods(member: MemberView): [string, Method][] {
  const [path, stamps] = unary("/quorate.History/Stamps", StampsRequest, (call, { revisions }) => {
    if (revisions.length > STAMPS_MAX) {
      call.fail(StatusCode.InvalidArgument, `${revisions.length} revisions in one request; the limit is ${STAMPS_MAX}`);
    } else if (revisions.every((revision) => revision <= member.state.store.revision)) {
      // The metadata of an existing revision never changes, so no linearizable read is needed.
      respondStamps(member, call, revisions);
    } else {
      afterRead(member, call, () => respondStamps(member, call, revisions));
    }
  });
  return [
    [path, scheduled(member, stamps)],
    unary("/quorate.History/Moment", MomentRequest, (call, { timeMs }) =>
      afterRead(member, call, () => {
        const { backend, store } = member.state;
        const moment = backend.revisionMetadata.revisionsAtTime(Math.max(1, timeMs));
        const compactRevision = Math.max(0, store.compactRevision);
        respond(call, MomentResponse, { header: headerOf(member), ...moment, compactRevision });
      }),
    ),
    unary("/quorate.History/Versions", VersionsRequest, (call, request) => {
      // Copy the key: the request buffer is only valid until the handler returns.
      const key = Buffer.from(request.key);
      if (key.length === 0) failWith(call, "EmptyKey");
      else afterRead(member, call, () => respondVersions(member, call, { ...request, key }));
    }),
  ];
}

/**
 * Lists the versions of a key. The caller needs the same permission as for a watch, which would reveal the same
 * information.
 */
function respondVersions(member: MemberView, call: ServerCall, { key, revision, limit }: VersionsRequest): void {
  const { auth, store } = member.state;
  const rejection = checkWatch(auth, call, key, NO_BYTES);
  if (rejection !== null) {
    failWith(call, rejection);
    return;
  }
  const found = store.versions({ key, revision, limit: limit > 0 ? Math.min(limit, VERSIONS_MAX) : VERSIONS_MAX });
  respond(call, VersionsResponse, { header: headerOf(member), ...found });
}

/**
 * Responds with the time and author of each of these revisions. Every user may see the timestamps; only one who may
 * observe sees the names and addresses of other users.
 */
function respondStamps(member: MemberView, call: ServerCall, revisions: readonly number[]): void {
  const { auth, backend } = member.state;
  const caller = callerOf(call);
  const seesAll = auth.authorizeObserving(caller) === null;
  const stamps = backend.revisionMetadata
    .of(revisions)
    .map((stamp) => (seesAll || stamp.user === caller?.user ? stamp : { ...stamp, user: "", address: "" }));
  respond(call, StampsResponse, { header: headerOf(member), stamps });
}
