/** Implements the quorate.Space service: this member's database usage, in total and by key prefix. */
import {
  type Init,
  SpaceByPrefixRequest,
  SpaceByPrefixResponse,
  SpaceUsageRequest,
  SpaceUsageResponse,
} from "@quorate/api/messages";
import { PrefixUsageScan } from "@quorate/mvcc";
import type { Method, ServerCall } from "@quorate/rpc";
import { afterRead, headerOf, respond, unary } from "../../interceptors/unary-method.ts";
import type { MemberView } from "../../member-view.ts";
import { failWith } from "../../responses/respond.ts";
import { runSpaceScan } from "../../responses/space-usage-scan.ts";

const ERROR_BY_FAILURE = { tooMuch: "TooManyRequests", stopped: "Stopped", replaced: "LeaderChanged" } as const;

export function spaceMethods(member: MemberView): [string, Method][] {
  return [
    unary("/quorate.Space/SpaceUsage", SpaceUsageRequest, (call) =>
      respond(call, SpaceUsageResponse, { header: headerOf(member), ...usageOf(member) }),
    ),
    unary("/quorate.Space/SpaceByPrefix", SpaceByPrefixRequest, (call, request) => {
      const prefix = Buffer.from(request.prefix);
      // `quorate space free` uses this response to show which keys it would delete, so the read must be linearizable.
      afterRead(member, call, () => measurePrefix(member, call, prefix, Math.max(1, request.sinceMs)));
    }),
  ];
}

function usageOf({ spaceQuota: space, memory, volumes, state }: MemberView): Init<SpaceUsageResponse> {
  const { store, backend, isStorageFull } = state;
  return {
    ...space.usage,
    compactRevision: Math.max(0, store.compactRevision),
    isCompacting: store.pendingCompactions > 0 || (backend.unflushedDrops > 0 && !isStorageFull),
    hasRoom: space.hasEnoughSpace,
    limitsDeletes: memory.limitsDeletes,
    volumeMissingBytes: Math.ceil(Math.max(0, ...volumes.reports.map(({ missingBytes }) => missingBytes))),
    compactionMissingBytes: Math.ceil(
      volumes.reports.find(({ holds }) => holds === "data")?.compactionMissingBytes ?? 0,
    ),
  };
}

function measurePrefix(member: MemberView, call: ServerCall, prefix: Uint8Array, timeMs: number): void {
  const since = baselineOf(member, timeMs);
  const usage = usageOf(member);
  const walk = new PrefixUsageScan(member.state.store, prefix, since.sinceRevision);
  runSpaceScan(member, walk, call, (failure) => {
    if (failure === "gone") return;
    if (failure !== null) return failWith(call, ERROR_BY_FAILURE[failure]);
    const { total, parts } = walk.finish();
    const header = headerOf(member, walk.revision);
    respond(call, SpaceByPrefixResponse, { header, usage, total: { prefix, ...total }, parts, ...since });
  });
}

/**
 * Returns the baseline for measuring growth since `timeMs`: the revision at that time, or the oldest revision not yet
 * compacted.
 */
function baselineOf({ state }: MemberView, timeMs: number): Pick<SpaceByPrefixResponse, "sinceRevision" | "sinceMs"> {
  const { store, backend } = state;
  const timeOf = (revision: number): number => backend.revisionMetadata.of([revision])[0]?.timeMs ?? 0;
  const revisionThen = Math.max(1, backend.revisionMetadata.revisionsAtTime(timeMs).firstRevisionSince - 1);
  const sinceRevision = Math.max(revisionThen, store.compactRevision);
  if (sinceRevision > revisionThen) return { sinceRevision, sinceMs: timeOf(sinceRevision) };
  // The baseline's time is unknown if the next revision has no timestamp, because that revision could be older or
  // newer than `timeMs`.
  const isKnown = sinceRevision === store.revision || timeOf(sinceRevision + 1) > 0;
  return { sinceRevision, sinceMs: isKnown ? timeMs : 0 };
}
