/** Describes the certificate registry to operators: each issued credential with its state, and the revocations. */
import type { Credential, Revocation as ListedRevocation } from "@quorate/api/messages";
import type { CredentialKind, Issued, Registry, Revocation } from "./registry.ts";
import { presentedOf, revocationOf, verdictOf } from "./verdict.ts";

export interface ListedMember {
  /** The member ID, in hexadecimal. */
  readonly id: string;
  readonly name: string;
  /** The hosts of the member's peer URLs. */
  readonly hosts: readonly string[];
  /** The fingerprint of the member's key. Null if it is unknown. */
  readonly key: string | null;
}

/** What one voter knows at one moment. */
export interface RegistryView {
  readonly registry: Registry;
  readonly members: readonly ListedMember[];
  /** True if a member with this hexadecimal ID was removed. */
  isRemoved(memberId: string): boolean;
  readonly nowMs: number;
}

export type CredentialState = "valid" | "expired" | "renewable" | "used" | "unlisted" | "revoked" | "retired";

/** The names of the kinds in the API and in messages, in the order of listings. */
export const KIND_NAMES: Readonly<Record<CredentialKind, string>> = {
  client: "client",
  observer: "observer",
  joinToken: "join token",
  observerToken: "observer token",
  member: "member",
};

/** Returns those records whose kinds this release knows, sorted by kind, name, address and expiry. */
export function sortedRecords(issued: readonly Issued[]): Issued[] {
  const kinds = Object.keys(KIND_NAMES);
  const compare = (a: string, b: string): number => (a < b ? -1 : a > b ? 1 : 0);
  return issued
    .filter(({ kind }) => kinds.includes(kind))
    .sort(
      (a, b) =>
        kinds.indexOf(a.kind) - kinds.indexOf(b.kind) ||
        compare(a.name, b.name) ||
        compare(addressOf(a), addressOf(b)) ||
        a.expiresAtMs - b.expiresAtMs,
    );
}

export function credentialOf(record: Issued, view: RegistryView): Credential {
  const revocation = revocationOf(view.registry, presentedOf(record));
  return {
    kind: KIND_NAMES[record.kind],
    id: record.id,
    name: record.name || (record.kind === "member" ? (memberWithKey(record, view)?.name ?? "") : ""),
    address: addressOf(record),
    state: stateOf(record, view),
    ca: record.ca,
    issuedAtMs: record.isDiscovered === true ? 0 : record.recordedAtMs,
    expiresAtMs: record.expiresAtMs,
    revokedAtMs: revocation?.revokedAtMs ?? 0,
    revokedBy: revocation?.by ?? "",
    tokenId: record.token ?? "",
  };
}

export function stateOf(record: Issued, view: RegistryView): CredentialState {
  const { registry, nowMs } = view;
  const presented = presentedOf(record);
  if (revocationOf(registry, presented) !== null) return "revoked";
  if (isUsedToken(record, view)) return "used";
  const isUnlisted = record.kind === "member" && memberWithKey(record, view) === undefined;
  const hasExpired = record.expiresAtMs <= nowMs;
  if (hasExpired && record.kind !== "observer") return "expired";
  if (verdictOf(registry, presented) !== null) return "retired";
  if (isUnlisted) return "unlisted";
  return hasExpired ? "renewable" : "valid";
}

/** True if the credential's holder can use it, or can get a usable one with it. */
export function isUsable(record: Issued, view: RegistryView): boolean {
  return ["valid", "renewable", "unlisted"].includes(stateOf(record, view));
}

/**
 * Returns the current member that has, or may have, the key of a member's record. A member whose key is unknown
 * may have any key that was certified for its address.
 */
export function memberWithKey(record: Issued, { members }: RegistryView): ListedMember | undefined {
  return (
    members.find(({ id, key }) => key === record.id || id === record.memberId) ??
    members.find(({ key, hosts }) => key === null && hosts.includes(addressOf(record)))
  );
}

export function isUsedToken({ kind, memberId }: Issued, view: RegistryView): boolean {
  if (kind !== "joinToken" || memberId === undefined) return false;
  return view.members.some(({ id }) => id === memberId) || view.isRemoved(memberId);
}

/** Returns the address of an observer or member, or "" for other credentials. */
export function addressOf({ hosts }: Issued): string {
  return hosts?.[0] ?? "";
}

/** Returns the revocations that no later one supersedes, oldest first. */
export function listedRevocations(registry: Registry): ListedRevocation[] {
  return registry.revocations
    .filter((each) => registry.liveRevocations(each.kind, each.value).includes(each))
    .map(listedRevocation)
    .sort((a, b) => a.revokedAtMs - b.revokedAtMs);
}

export function listedRevocation({ kind, value, label = "", revokedAtMs, by }: Revocation): ListedRevocation {
  return { kind, value, label, revokedAtMs, revokedBy: by };
}
