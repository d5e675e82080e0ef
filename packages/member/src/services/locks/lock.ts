/**
 * Implements the v3lockpb.Lock service. The session with the oldest key under the lock's name holds the lock.
 *
 * A lock alone does not guarantee mutual exclusion: a paused holder may resume after its lease has expired. To protect
 * data, use the create revision of the lock's key as a fencing token in every transaction that writes the data
 * (docs/guides/distributed-locks.md).
 */
import {
  DeleteRangeRequest,
  DeleteRangeResponse,
  LockRequest,
  LockResponse,
  UnlockRequest,
  UnlockResponse,
} from "@quorate/api/messages";
import { NO_BYTES } from "@quorate/platform";
import type { Method } from "@quorate/rpc";
import { respond, unary } from "../../interceptors/unary-method.ts";
import { failOuter, type LocalMethod, type LocalMethods } from "./in-process-calls.ts";
import { LockQueueWait } from "./lock-queue.ts";

const DELETE_RANGE: LocalMethod<DeleteRangeRequest, DeleteRangeResponse> = {
  path: "/etcdserverpb.KV/DeleteRange",
  request: DeleteRangeRequest,
  response: DeleteRangeResponse,
};

export function lockMethods(methods: LocalMethods): [string, Method][] {
  return [
    unary("/v3lockpb.Lock/Lock", LockRequest, (call, { name, lease }) => {
      new LockQueueWait(
        methods,
        call,
        { name, lease, value: NO_BYTES, expired: "SessionExpired" },
        {
          acquired: ({ key }, header) => respond(call, LockResponse, { header, key }),
        },
      ).begin();
    }),
    unary("/v3lockpb.Lock/Unlock", UnlockRequest, (call, { key }) => {
      methods.unary(call, DELETE_RANGE, { key }, (failure, deleted) => {
        if (failure !== null) failOuter(call, failure);
        else respond(call, UnlockResponse, { header: deleted!.header });
      });
    }),
  ];
}
