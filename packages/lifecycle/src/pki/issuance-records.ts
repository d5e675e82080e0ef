/** Decides what the certificate registry records about a certificate that a member issues or sees. */
import { ISSUED_MAX, type Issued, type Registry } from "./registry.ts";
import type { Presented } from "./verdict.ts";

/** The fields of an issuance record that cannot be read from the certificate itself. */
export type HolderFacts = Pick<Partial<Issued>, "name" | "token" | "memberId" | "isDiscovered">;

/** The maximum number of an observer's former addresses. The oldest are kept, so renewing cannot push them out. */
const FORMER_ADDRESSES_MAX = 8;
/** The maximum length of a recorded name, and the maximum number of recorded hosts. An observer chooses both. */
const NAME_MAX = 256;
const HOSTS_MAX = 8;

/** Returns the ID under which the registry keeps the record of this credential. */
export function recordIdOf({ kind, key, serial }: Presented): string {
  return kind === "observer" || kind === "member" ? key : serial;
}

/**
 * Returns the record to merge for a certificate, or null if the registry needs none. An earlier record of the same key
 * passes on what the new certificate does not say. A certificate that was only seen on a connection never
 * displaces the record of a valid one.
 */
export function recordFor(registry: Registry, presented: Presented, facts: HolderFacts, nowMs: number): Issued | null {
  const { kind, serial, key, ca, expiresAtMs, issuedAfter } = presented;
  const id = recordIdOf(presented);
  const known = registry.find(kind, id);
  if (known === undefined && facts.isDiscovered === true && !hasRoom(registry, presented, nowMs)) return null;
  const name = (facts.name ?? known?.name ?? presented.name).slice(0, NAME_MAX);
  const token = known?.token ?? facts.token;
  const memberId = facts.memberId ?? known?.memberId;
  const holder = {
    name,
    // The record must win the merge against the one that it replaces, whatever the clocks say.
    recordedAtMs: Math.max(nowMs, (known?.recordedAtMs ?? 0) + 1),
    ...(token === undefined ? {} : { token }),
    ...(memberId === undefined ? {} : { memberId }),
  };
  const isOlder = (other: Issued): boolean =>
    expiresAtMs < other.expiresAtMs || (expiresAtMs === other.expiresAtMs && facts.isDiscovered === true);
  if (known !== undefined && (known.serial === serial || isOlder(known))) {
    return name === known.name && token === known.token && memberId === known.memberId ? null : { ...known, ...holder };
  }
  const hosts = presented.hosts.slice(0, HOSTS_MAX);
  const addresses = new Set([...(known?.formerAddresses ?? []), ...(known?.hosts?.slice(0, 1) ?? [])]);
  const formerAddresses = [...addresses].filter((each) => each !== hosts[0]).slice(0, FORMER_ADDRESSES_MAX);
  return {
    kind,
    id,
    ca,
    expiresAtMs,
    serial,
    key,
    ...holder,
    ...(hosts.length === 0 ? {} : { hosts }),
    ...(kind !== "observer" || formerAddresses.length === 0 ? {} : { formerAddresses }),
    ...(issuedAfter.length === 0 ? {} : { issuedAfter }),
    ...(facts.isDiscovered === true ? { isDiscovered: true } : {}),
  };
}

function hasRoom({ issued }: Registry, { kind }: Presented, nowMs: number): boolean {
  return issued.filter((each) => each.kind === kind && each.expiresAtMs > nowMs).length < ISSUED_MAX;
}
