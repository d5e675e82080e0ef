/** Decides what the certificate registry records about a certificate that a member issues or sees, and if it has room. */
import { idText } from "@quorate/membership";
import { decodeJoinToken, FOR_OBSERVERS, presentedToken } from "../join/join-token.ts";
import { type CredentialKind, ISSUED_MAX, type Issued, type Registry, type Revocation } from "./registry.ts";
import { RegistryRefusal } from "./revocation.ts";
import { type Presented, presentedOf, verdictOf } from "./verdict.ts";

/** The fields of an issuance record that cannot be read from the certificate itself. */
export type HolderFacts = Pick<Partial<Issued>, "name" | "token" | "memberId" | "isDiscovered">;

/** The maximum number of an observer's former addresses. The oldest are kept, so renewing cannot push them out. */
const FORMER_ADDRESSES_MAX = 8;
/** The maximum length of a recorded name or host, and the maximum number of recorded hosts. An observer chooses both. */
const NAME_MAX = 256;
const HOSTS_MAX = 8;
/** The number of revocations of clients, or of other credentials, at which no more of those are issued. */
export const REVOKED_MAX = 40_000;

const LISTED = '"quorate cluster certificates" lists them';
const TOKEN_ADVICE = `wait until some expire, or revoke unused ones with "quorate cluster revoke ID"; ${LISTED}`;
/** What there is too much of, and what helps. */
const WHEN_FULL: Readonly<Record<CredentialKind, readonly [string, string]>> = {
  client: [
    "valid client certificates",
    `revoke unused ones with "quorate cluster revoke NAME", and issue with fewer --days; ${LISTED}`,
  ],
  observer: [
    "observers that can renew their certificates",
    `revoke those that are gone with "quorate cluster revoke NAME --kind observer"; ${LISTED}`,
  ],
  member: ["keys of members", `revoke the unlisted ones with "quorate cluster revoke ID"; ${LISTED}`],
  joinToken: ["valid join tokens", TOKEN_ADVICE],
  observerToken: ["valid join tokens for observers", TOKEN_ADVICE],
};

/**
 * Checks that one more credential of this kind may be issued, and returns the {@link Registry.shedUntilMs} to merge with
 * its record. A full list sheds as few expired records as it must; see revocation.ts for why. Throws
 * {@link RegistryRefusal} if the list is full of valid ones. Voters that issue at the same moment can exceed the limit.
 */
export function makeRoom(registry: Registry, kind: CredentialKind, nowMs: number): number {
  const isAlike = ({ kind: target, expiresAtMs = nowMs }: Revocation): boolean =>
    expiresAtMs >= nowMs && (target === "name" || target === "serial") === (kind === "client");
  // Members are exempt, so that a failed one can be replaced.
  const isLimited = kind === "client" || kind === "observer";
  if (isLimited && registry.revocations.filter(isAlike).length >= REVOKED_MAX) {
    const advice =
      kind === "client"
        ? '"quorate cluster certificates --rotate-ca --drop-old-clients" discards them'
        : "they are kept for ever, so reuse the data directories of existing observers";
    throw new RegistryRefusal(
      `no ${kind} certificate is issued while ${REVOKED_MAX} revocations are in force: ${advice}`,
    );
  }
  const records = registry.recordsOf(kind);
  if (records.length < ISSUED_MAX[kind]) return registry.shedUntilMs;
  const admitted = records.filter((each) => verdictOf(registry, presentedOf(each)) === null);
  if (admitted.length < ISSUED_MAX[kind]) return registry.shedUntilMs;
  const untilMs = Float64Array.from(admitted, ({ expiresAtMs }) => expiresAtMs).sort()[
    admitted.length - ISSUED_MAX[kind]
  ]!;
  if (untilMs < nowMs && kind !== "observer" && kind !== "member") return untilMs;
  const [what, advice] = WHEN_FULL[kind];
  throw new RegistryRefusal(`the cluster has ${ISSUED_MAX[kind]} ${what}, which is the limit: ${advice}`);
}

/** Returns the ID under which the registry keeps the record of this credential. */
export function recordIdOf({ kind, key, serial }: Presented): string {
  return kind === "observer" || kind === "member" ? key : serial;
}

/**
 * Returns the record to merge for a certificate, or null if the registry needs none. An earlier record of the same key
 * passes on what the new certificate does not say. A certificate that was only seen on a connection is
 * not recorded in a full list, because anyone with an old CA's key can make any number of them.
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
  const hosts = presented.hosts.slice(0, HOSTS_MAX).map((host) => host.slice(0, NAME_MAX));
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

/** Returns the record of a join token that was issued at `nowMs`. */
export function issuedTokenOf(token: string, nowMs: number): Issued {
  const { kind, serial: id, ca, expiresAtMs } = presentedToken(token);
  const { memberId } = decodeJoinToken(token);
  const holder = memberId === FOR_OBSERVERS ? {} : { memberId: idText(memberId) };
  return { kind, id, name: "", ca, expiresAtMs, recordedAtMs: nowMs, ...holder };
}

function hasRoom(registry: Registry, { kind }: Presented, nowMs: number): boolean {
  const records = registry.recordsOf(kind);
  const max = ISSUED_MAX[kind];
  return records.length < max || records.filter(({ expiresAtMs }) => expiresAtMs > nowMs).length < max;
}
