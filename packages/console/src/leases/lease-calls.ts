/**
 * API calls of the "Leases and locks" page. Lease IDs are 16 hexadecimal digits, as etcdctl prints them; the API uses
 * decimal.
 */

import { oneWriteLeaseId } from "@quorate/api/one-write-lease";
import { CallError, isDenied, type Member } from "../member/api-client.ts";
import { bytesOfBase64 } from "../member/bytes.ts";

export interface Lease {
  readonly id: string;
  readonly secondsLeft: number;
  readonly grantedSeconds: number;
  /** The attached keys; null if they were not requested, or if this user may not read all of them. */
  readonly keys: readonly Uint8Array[] | null;
}

const NOT_FOUND = 5;
const LEASE_EXISTS = "etcdserver: lease already exists";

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

/** Grants a lease that ends when no key needs it, and returns its ID. */
export async function grantLease(member: Member, seconds: number): Promise<string> {
  for (;;) {
    const ID = String(oneWriteLeaseId(Math.floor(Math.random() * 2 ** 32)));
    try {
      await member.write("/v3/lease/grant", { ID, TTL: `${seconds}` });
      return hexOfId(ID);
    } catch (error) {
      if (!(error instanceof CallError && error.message === LEASE_EXISTS)) throw error;
    }
  }
}

/** Revokes a lease. It is not an error if the lease no longer exists. */
export async function revokeLease(member: Member, id: string): Promise<void> {
  try {
    await member.write("/v3/lease/revoke", { ID: decimalOfId(id) });
  } catch (error) {
    if (!(error instanceof CallError && error.code === NOT_FOUND)) throw error;
  }
}
