/** Describes the RPC methods that only Quorate has. Those of etcd are in the client's `methods`. */
import { type MessageType, ReportRequest, ReportResponse } from "@quorate/api/messages";
import { StoreError } from "@quorate/client";
import type { Method } from "@quorate/client/cluster";

/**
 * Describes a method. `name` is like "Space/SpaceUsage". With `isLocal`, a member serves it without a leader. A
 * method that changes state needs `isWrite`, because any other may be sent twice.
 */
export function ownMethod<Request extends object, Response extends object>(
  name: string,
  request: MessageType<Request>,
  response: MessageType<Response>,
  { isLocal = false, isWrite = false }: { readonly isLocal?: boolean; readonly isWrite?: boolean } = {},
): Method<Request, Response> {
  return { path: `/quorate.${name}`, request, response, isWrite, isPrompt: false, isLocal };
}

export const REPORT: Method<ReportRequest, ReportResponse> = ownMethod(
  "Diagnosis/Report",
  ReportRequest,
  ReportResponse,
  { isLocal: true },
);

/** A `catch` handler that returns null if the member lacks the method, as etcd does. */
export function nullIfUnimplemented(error: unknown): null {
  if (error instanceof StoreError && error.code === "UNIMPLEMENTED") return null;
  throw error;
}
