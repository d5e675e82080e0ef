/**
 * API calls of the "Leases and locks" page. Lease IDs are 16 hexadecimal digits, as etcdctl prints them; the API uses
 * decimal.
 */

import { CallError, isDenied, type Member } from "../member/api-client.ts";
import { base64Of, bytesOfBase64, prefixEnd } from "../member/bytes.ts";

export interface Lease {
  readonly id: string;
  readonly secondsLeft: number;
  readonly grantedSeconds: number;
  /** The attached keys; null if they were not requested, or if this user may not read all of them. */
  readonly keys: readonly Uint8Array[] | null;
}

/**
 * A holder or waiter of a lock: one key under the lock's prefix. The oldest key holds the lock, and the others wait in
 * creation order.
 */
export interface Contender {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly createRevision: number;
  /** The key's lease ID; null if the key stays until it is deleted. */
  readonly lease: string | null;
}

export interface Contenders {
  /** The lock's holder and first waiters in queue order, up to the requested limit. */
  readonly first: readonly Contender[];
  readonly count: number;
}

const NOT_FOUND = 5;

export function hexOfId(decimal: string): string {
  return BigInt.asUintN(64, BigInt(decimal)).toString(16).padStart(16, "0");
}

export function decimalOfId(hex: string): string {
  return BigInt.asIntN(64, BigInt(`0x${hex}`)).toString();
}

/** Returns the IDs of all leases, sorted so that the list is stable across refreshes. */
export async function listLeases(member: Member, signal?: AbortSignal): Promise<readonly string[]> {
  const { leases = [] } = await member.call<{ leases?: readonly { ID: string }[] }>("/v3/lease/leases", {}, signal);
  return leases.map(({ ID }) => hexOfId(ID)).sort();
}

/** Reads a lease. Returns null if it has expired or been revoked. */
export async function readLease(
  member: Member,
  id: string,
  signal?: AbortSignal,
  withKeys: boolean = true,
): Promise<Lease | null> {
  try {
    const request = { ID: decimalOfId(id), keys: withKeys };
    const answer = await member.call<{ TTL?: string; grantedTTL?: string; keys?: readonly string[] }>(
      "/v3/lease/timetolive",
      request,
      signal,
    );
    const secondsLeft = Number(answer.TTL ?? 0);
    if (secondsLeft < 0) return null;
    const keys = withKeys ? (answer.keys ?? []).map(bytesOfBase64) : null;
    return { id, secondsLeft, grantedSeconds: Number(answer.grantedTTL ?? 0), keys };
  } catch (error) {
    if (!withKeys || !isDenied(error as Error)) throw error;
    return readLease(member, id, signal, false);
  }
}

/** Grants a lease and returns its ID. */
export async function grantLease(member: Member, seconds: number): Promise<string> {
  return hexOfId((await member.write<{ ID: string }>("/v3/lease/grant", { TTL: `${seconds}` })).ID);
}

/** Revokes a lease. It is not an error if the lease no longer exists. */
export async function revokeLease(member: Member, id: string): Promise<void> {
  try {
    await member.call("/v3/lease/revoke", { ID: decimalOfId(id) });
  } catch (error) {
    if (!(error instanceof CallError && error.code === NOT_FOUND)) throw error;
  }
}

/** Reads the holder and waiters of a lock. `name` is the lock's name, without the trailing slash. */
export async function readContenders(
  member: Member,
  name: Uint8Array,
  limit: number,
  signal?: AbortSignal,
): Promise<Contenders> {
  const prefix = new Uint8Array([...name, 0x2f]);
  const { kvs = [], count = "0" } = await member.call<{
    kvs?: readonly { key: string; value?: string; create_revision: string; lease?: string }[];
    count?: string;
  }>(
    "/v3/kv/range",
    {
      key: base64Of(prefix),
      range_end: base64Of(prefixEnd(prefix)),
      sort_target: "CREATE",
      sort_order: "ASCEND",
      limit: `${limit}`,
    },
    signal,
  );
  const first = kvs.map(({ key, value, create_revision, lease = "0" }) => ({
    key: bytesOfBase64(key),
    value: bytesOfBase64(value),
    createRevision: Number(create_revision),
    lease: lease === "0" ? null : hexOfId(lease),
  }));
  return { first, count: Number(count) };
}
