/** The ways in which one client can make a member grow, and a client that does so as fast as it can. */
import { TOO_MANY_WATCHERS } from "@quorate/api";
import {
  AuthRoleAddRequest,
  AuthRoleAddResponse,
  AuthRoleGrantPermissionRequest,
  AuthRoleGrantPermissionResponse,
  AuthUserAddRequest,
  AuthUserAddResponse,
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  TxnRequest,
  TxnResponse,
  WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import { RpcError, StatusCode } from "@quorate/rpc";
import { type Calls, isTransient, send } from "../harness/rpc.ts";
import type { SmallCluster } from "./small-cluster.ts";

/** Adds some things, and resolves with their number. Rejects if the member refuses. */
export type Growth = () => Promise<number>;

const REQUESTS_IN_FLIGHT = 256;
const TXN_KEYS = 16;
const PERMISSIONS_PER_ROLE = 8;
const NO_SPACE = "database space exceeded";
const STREAM_REFUSED = "the stream was refused";

let nameCount = 0;

/** Returns a name under big/ that was not used before. */
function newName(sizeBytes: number): string {
  return `big/${(nameCount++).toString(36)}/`.padEnd(sizeBytes, ".");
}

export async function grant(calls: Calls): Promise<bigint> {
  const request = { TTL: 3600 };
  const { ID } = await calls.unary("etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, LeaseGrantResponse, request);
  return ID;
}

async function putAll(calls: Calls, names: readonly string[], lease: bigint): Promise<number> {
  const success = names.map((name) => ({ requestPut: { key: Buffer.from(name), lease } }));
  await calls.unary("etcdserverpb.KV/Txn", TxnRequest, TxnResponse, { success });
  return names.length;
}

export function keys(calls: Calls, nameBytes: number, lease = 0n): Growth {
  const newNames = () => Array.from({ length: TXN_KEYS }, () => newName(nameBytes));
  return () => putAll(calls, newNames(), lease);
}

export function history(calls: Calls): Growth {
  const names = Array.from({ length: 128 }, () => newName(0));
  return () => putAll(calls, names, 0n);
}

export function leases(calls: Calls): Growth {
  return () => grant(calls).then(() => 1);
}

export function users(calls: Calls, nameBytes: number): Growth {
  return async () => {
    const request = { name: newName(nameBytes), options: { noPassword: true } };
    await calls.unary("etcdserverpb.Auth/UserAdd", AuthUserAddRequest, AuthUserAddResponse, request);
    return 1;
  };
}

export function roles(calls: Calls, nameBytes: number): Growth {
  return async () => {
    const name = newName(nameBytes);
    await calls.unary("etcdserverpb.Auth/RoleAdd", AuthRoleAddRequest, AuthRoleAddResponse, { name });

    for (let i = 0; i < PERMISSIONS_PER_ROLE; i++) {
      await calls.unary(
        "etcdserverpb.Auth/RoleGrantPermission",
        AuthRoleGrantPermissionRequest,
        AuthRoleGrantPermissionResponse,
        { name, perm: { key: Buffer.from(newName(nameBytes)) } },
      );
    }
    return 1;
  };
}

/** Creates watchers on one stream, each of a key or range of its own. */
export function watchers(
  calls: Calls,
  keyBytes: number,
  { isRange }: { isRange: boolean } = { isRange: false },
): Growth {
  const waiting: PromiseWithResolvers<number>[] = [];
  const received = ({ created, canceled, cancelReason }: WatchResponse): void => {
    if (created && canceled) waiting.shift()!.reject(new Error(cancelReason));
    else if (created) waiting.shift()!.resolve(1);
  };
  const ended = (error: RpcError | null): void => {
    for (const each of waiting.splice(0)) each.reject(new Error("the watch stream ended", { cause: error }));
  };
  const stream = calls.stream("etcdserverpb.Watch/Watch", WatchResponse, received, ended);

  return () => {
    const name = newName(keyBytes);
    const createRequest = { key: Buffer.from(name), rangeEnd: Buffer.from(isRange ? `${name}~` : "") };
    send(stream, WatchRequest, { createRequest });

    waiting.push(Promise.withResolvers());
    return waiting.at(-1)!.promise;
  };
}

/** Resolves with the lease's TTL. The stream stays open. */
export function renew(calls: Calls, ID: bigint): Promise<number> {
  return new Promise((resolve, reject) => {
    const received = ({ TTL }: LeaseKeepAliveResponse): void => resolve(TTL);
    const stream = calls.stream("etcdserverpb.Lease/LeaseKeepAlive", LeaseKeepAliveResponse, received, reject);
    send(stream, LeaseKeepAliveRequest, { ID });
  });
}

/** Opens a stream on each connection that `connect` returns, which may be the same. */
export function streams(connect: () => Calls, lease: bigint): Growth {
  return async () => {
    try {
      await renew(connect(), lease);
    } catch (error) {
      throw error instanceof RpcError && error.code === StatusCode.Unavailable ? new Error(STREAM_REFUSED) : error;
    }
    return 1;
  };
}

/**
 * Repeats `growth` with many requests in flight, until it is refused for lack of memory or has added `countMax` things.
 * Resolves with their number. A busy member's errors only slow it down, and the end of a member rejects.
 */
export async function growUntilRefused(
  cluster: SmallCluster,
  growth: Growth,
  countMax: number = Infinity,
): Promise<number> {
  let count = 0;
  let isRefused = false;

  const repeat = async (): Promise<void> => {
    while (!isRefused && count < countMax) {
      try {
        const addedCount = await growth();
        count += addedCount;
      } catch (error) {
        cluster.assertNoneKilled();
        const { message } = error as Error;
        const isBusy = isTransient(error as Error) || message.includes("too many requests");

        if (message.includes(NO_SPACE) || [TOO_MANY_WATCHERS, STREAM_REFUSED].includes(message)) isRefused = true;
        else if (!isBusy) throw error;
      }
    }
  };
  await Promise.all(Array.from({ length: REQUESTS_IN_FLIGHT }, repeat));
  return count;
}
