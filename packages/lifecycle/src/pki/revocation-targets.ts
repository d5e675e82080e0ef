/**
 * Resolves what an operator names to the targets that must be revoked:
 *
 * | named | targets |
 * | --- | --- |
 * | a client's name | the name, which covers certificates that are not on record too |
 * | a client certificate, or its serial number | the serial number |
 * | an observer | its key, because it can renew its certificate; also its address, if that was named |
 * | a member that is not in the member list | its key |
 * | a join token | the token, and the keys that it has had certified for members that have not joined |
 *
 * Invariant: no target covers the key of a current member.
 */
import { isIP } from "node:net";
import { assert, quoted } from "@quorate/platform";
import {
  addressOf,
  isUsable,
  isUsedToken,
  KIND_NAMES,
  type ListedMember,
  memberWithKey,
  type RegistryView,
  sortedRecords,
} from "./credential-listing.ts";
import type { CredentialKind, Issued, RevocationTarget } from "./registry.ts";
import { RegistryRefusal } from "./revocation.ts";

/** What a name can stand for. "" means whatever has that name. */
export type NameKind = "" | "client" | "observer" | "member" | "token";

export interface Resolution {
  readonly targets: readonly RevocationTarget[];
  /** Credentials that the targets do not cover, and that may be in the same hands. */
  readonly related: readonly Issued[];
}

/** One meaning of a name. */
interface Candidate {
  readonly kind: NameKind;
  readonly records: readonly Issued[];
  /** The name or address itself, if the candidate was not found by an ID. */
  readonly target?: RevocationTarget;
}

const NAME_KINDS: Readonly<Record<CredentialKind, NameKind>> = {
  client: "client",
  observer: "observer",
  member: "member",
  joinToken: "token",
  observerToken: "token",
};
/** An ID may be shortened to this many digits. */
const ID_DIGITS_MIN = 8;
const NAME_LENGTH_MAX = 253;
/** The maximum number of meanings that the message about an ambiguous name lists. */
const MEANINGS_SHOWN = 5;
const LISTING = '"quorate cluster certificates" lists';

/** Resolves a name, an address or an ID. Throws {@link RegistryRefusal} unless it has exactly one meaning. */
export function resolveName(name: string, kind: NameKind, view: RegistryView): Resolution {
  if (name === "" || name.length > NAME_LENGTH_MAX)
    throw new RegistryRefusal(`a name has 1 to ${NAME_LENGTH_MAX} characters`);
  const { registry } = view;
  const found = [
    ...clientsNamed(name, registry.recordsOf("client"), view),
    ...observersNamed(name, kind === "observer", sortedRecords(registry.recordsOf("observer")), view),
    ...membersNamed(name, sortedRecords(registry.recordsOf("member")), view),
    ...withId(name, registry.issued),
  ].filter((each) => kind === "" || each.kind === kind);
  // What was revoked earlier does not make a name ambiguous, but can be revoked again.
  const usable = found.filter((each) => each.records.some((record) => isUsable(record, view)));
  const candidates = usable.length > 0 ? usable : found;
  if (candidates.length === 0) return resolutionOf([unrecorded(name, kind, view)], view);
  // A machine that has tried to join several times has several keys.
  const isOneMember = usable.every(
    (each) => each.kind === "member" && addressOf(each.records[0]!) === addressOf(usable[0]!.records[0]!),
  );
  if (usable.length > 1 && kind !== "observer" && !isOneMember) throw ambiguous(name, usable);
  // A current member is a likely meaning too, so a removed one must not take its place silently.
  if (kind === "" && candidates[0]!.kind === "member") refuseCurrentMember(name, view);
  return resolutionOf(candidates, view);
}

/** Resolves one certificate or join token, which need not be on record. Throws {@link RegistryRefusal}. */
export function resolveCredential(record: Issued, view: RegistryView): Resolution {
  const known = view.registry.find(record.kind, record.id) ?? record;
  return resolutionOf([{ kind: NAME_KINDS[record.kind], records: [known] }], view);
}

function clientsNamed(name: string, all: readonly Issued[], { registry }: RegistryView): Candidate[] {
  const records = all.filter((each) => each.name === name);
  const isKnown = records.length > 0 || registry.liveRevocations("name", name).length > 0;
  return isKnown ? [{ kind: "client", records, target: nameTarget(name) }] : [];
}

/**
 * An observer chooses its name and hosts, and can change them when it renews its certificate. So a name and a current
 * address count first, and its other hosts and former addresses only if those match no usable observer. With
 * `takesAll`, they count in any case.
 */
function observersNamed(name: string, takesAll: boolean, all: readonly Issued[], view: RegistryView): Candidate[] {
  const host = hostIn(name);
  const observers = all.filter((each) => currentMemberOf(each, view) === undefined);
  const isDirect = (each: Issued): boolean => each.name === name || addressOf(each) === host;
  const isIndirect = ({ hosts = [], formerAddresses = [] }: Issued): boolean =>
    formerAddresses.includes(host) || (hosts.includes(host) && !LOCAL_HOSTS.includes(host));
  const isSettled = !takesAll && observers.some((each) => isDirect(each) && isUsable(each, view));
  const candidates = observers
    .filter((each) => isDirect(each) || (!isSettled && isIndirect(each)))
    .map((each): Candidate => {
      // An observer that is not on record may have the address, and must not hide behind one that merely claims it.
      const isAddress = addressOf(each) === host || (takesAll && (isIP(host) !== 0 || isIndirect(each)));
      const target = isAddress ? { target: addressTarget(host) } : {};
      return { kind: "observer", records: [each], ...target };
    });
  const isRevoked = candidates.length === 0 && view.registry.liveRevocations("address", host).length > 0;
  return isRevoked ? [{ kind: "observer", records: [], target: addressTarget(host) }] : candidates;
}

/** Every certificate of a member or observer lists these hosts, so they identify none. */
const LOCAL_HOSTS: readonly string[] = ["127.0.0.1", "::1", "localhost"];

/** Finds members that are not in the member list. A member's default name is the first label of its DNS name. */
function membersNamed(name: string, all: readonly Issued[], view: RegistryView): Candidate[] {
  const isNamed = (each: Issued): boolean => {
    const address = addressOf(each);
    const memberId = each.memberId ?? view.registry.find("joinToken", each.token ?? "")?.memberId;
    const defaultName = isIP(address) === 0 ? address.split(".")[0] : address;
    return address === hostIn(name) || [each.name || defaultName, memberId].includes(name);
  };
  return all
    .filter((each) => isNamed(each) && memberWithKey(each, view) === undefined)
    .map((each) => ({ kind: "member", records: [each] }));
}

/** Finds credentials by ID or serial number, also as OpenSSL and browsers print it. */
function withId(name: string, all: readonly Issued[]): Candidate[] {
  const digits = name.toLowerCase().replace(/^(serial=|0x)|:/g, "");
  if (digits.length < ID_DIGITS_MIN || !/^[0-9a-f]+$/.test(digits)) return [];
  const found = sortedRecords(all.filter(({ id, serial }) => id.startsWith(digits) || serial?.startsWith(digits)));
  // An earlier release made no record of its tokens, but a machine that joins with one is recorded with the token's ID.
  const joined = found.length === 0 ? all.find(({ token }) => token?.startsWith(digits)) : undefined;
  if (joined !== undefined)
    return [{ kind: "token", records: [], target: { kind: "token", value: joined.token!, label: "join token" } }];
  return found.map((each) => ({ kind: NAME_KINDS[each.kind], records: [each] }));
}

/** Returns the meaning of a name that is not on record, which only an explicit kind can give it. */
function unrecorded(name: string, kind: NameKind, view: RegistryView): Candidate {
  const host = hostIn(name);
  const isHost = isIP(host) !== 0 || /^[a-z0-9_]([a-z0-9_.-]*[a-z0-9])?$/.test(host);
  if (kind === "client") return { kind, records: [], target: nameTarget(name) };
  if (kind === "observer" && isHost) return { kind, records: [], target: addressTarget(host) };
  if (kind === "" || kind === "member") refuseCurrentMember(name, view);
  if (kind !== "") throw new RegistryRefusal(`no ${kind} ${quoted(name)} is on record: ${LISTING} those that are`);
  if (name.startsWith("q1-") && name.length > 20)
    throw new RegistryRefusal(
      'the join token is not complete: copy all of it, or give the ID that "quorate cluster certificates" lists',
    );
  const [what, flag] = isIP(host) === 0 ? ["a client file", "client"] : ["an observer's certificate", "observer"];
  throw new RegistryRefusal(
    `${quoted(name)} is not among what ${LISTING}, so nothing was revoked: check the spelling; to revoke ${what} that is not on record, add --kind ${flag}`,
  );
}

function refuseCurrentMember(name: string, { members }: RegistryView): void {
  const member = members.find((each) => [each.name, each.id].includes(name) || each.hosts.includes(hostIn(name)));
  if (member !== undefined) throw currentMember(member.name || member.id);
}

function currentMember(name: string): RegistryRefusal {
  return new RegistryRefusal(`${quoted(name)} is a current member: remove it first, with "quorate cluster remove"`);
}

function ambiguous(name: string, candidates: readonly Candidate[]): RegistryRefusal {
  const meanings = candidates.slice(0, MEANINGS_SHOWN).map(({ kind, records: [record], target }) => {
    if (target?.kind === "name") return "a client";
    const address = addressOf(record!);
    return `the ${kind}${address === "" ? "" : ` at ${quoted(address)}`} with the ID ${record!.id}`;
  });
  const more = candidates.length > MEANINGS_SHOWN ? `, or ${candidates.length - MEANINGS_SHOWN} more` : "";
  const kinds = [...new Set(candidates.map(({ kind }) => kind))];
  const flags = kinds.map((kind) => `--kind ${kind}`).join(" or ");
  const advice = kinds.length > 1 ? `, or add ${flags}` : kinds[0] === "observer" ? `, or add ${flags} for all` : "";
  return new RegistryRefusal(`${quoted(name)} can mean ${meanings.join(", or ")}${more}: give an ID${advice}`);
}

function resolutionOf(candidates: readonly Candidate[], view: RegistryView): Resolution {
  const named = candidates.flatMap(({ target }) => target ?? []);
  // A client's name covers its certificates, which therefore need no entries of their own.
  const records = candidates.flatMap(({ target, records }) => (target?.kind === "name" ? [] : records));
  const all = [...records.flatMap((each) => targetsOf(each, view)), ...named];
  const targets = [...new Map(all.map((each) => [`${each.kind} ${each.value}`, each])).values()];
  const isMemberKey = ({ kind, value }: RevocationTarget): boolean =>
    kind === "key" && view.members.some(({ key }) => key === value);
  assert(!targets.some(isMemberKey), "no current member's key is revoked");
  const revoked = new Set(targets.map(({ value }) => value));
  const clientNames = new Set(records.flatMap(({ kind, name }) => (kind === "client" ? name : [])));
  const tokensUsed = new Set(records.map(({ token }) => token));
  const isRelated = ({ kind, id, name, token = "" }: Issued): boolean =>
    kind === "client" ? clientNames.has(name) : kind === "observer" ? revoked.has(token) : tokensUsed.has(id);
  const related = sortedRecords(
    view.registry.issued.filter((each) => isRelated(each) && !revoked.has(each.id) && isUsable(each, view)),
  );
  return { targets, related };
}

function targetsOf(record: Issued, view: RegistryView): RevocationTarget[] {
  const { kind, id: value, expiresAtMs } = record;
  const label = `${KIND_NAMES[kind]} ${record.name || addressOf(record)}`.trimEnd();
  if (kind === "client") return [{ kind: "serial", value, expiresAtMs, label }];
  if (kind === "observer" || kind === "member") {
    const member = currentMemberOf(record, view);
    if (member !== undefined) throw currentMember(member.name || member.id);
    return [{ kind: "key", value, label }];
  }
  if (isUsedToken(record, view)) throw usedToken(record, view);
  const pending = view.registry
    .recordsOf("member")
    .filter((each) => each.token === value && memberWithKey(each, view) === undefined);
  return [{ kind: "token", value, expiresAtMs, label }, ...pending.flatMap((each) => targetsOf(each, view))];
}

/**
 * Returns the current member that may have the record's key. An observer's record can have a member's key too, because
 * the holder of a join token can have any public key certified.
 */
function currentMemberOf(record: Issued, view: RegistryView): ListedMember | undefined {
  const ofMember = record.kind === "member" ? record : view.registry.find("member", record.id);
  return ofMember === undefined ? view.members.find(({ key }) => key === record.id) : memberWithKey(ofMember, view);
}

function usedToken({ memberId }: Issued, { members }: RegistryView): RegistryRefusal {
  const member = members.find(({ id }) => id === memberId);
  return new RegistryRefusal(
    member === undefined
      ? `the join token admits nobody, because a member that was removed since has used it; "quorate cluster revoke ADDRESS" revokes that member's key`
      : `the join token admits nobody else, because the member ${quoted(member.name || member.id)} has used it; if that is not your machine, ` +
          `run "quorate cluster remove ${memberId}" and then "quorate cluster certificates --rotate-ca"`,
  );
}

/** Returns the target that covers every certificate issued so far to a client. */
export function nameTarget(value: string): RevocationTarget {
  return { kind: "name", value, label: `client ${value}` };
}

function addressTarget(value: string): RevocationTarget {
  return { kind: "address", value, label: `observer ${value}` };
}

/** Extracts the host from an address, a `host:port` or a URL, as `cluster status` shows them. */
function hostIn(text: string): string {
  const bare = text.toLowerCase().replace(/^https?:\/\/|\/$/g, "");
  const host = isIP(bare) === 0 ? bare.replace(/:\d+$/, "").replace(/^\[(.*)\]$/, "$1") : bare;
  // The URL parser gives an IPv6 address its canonical form.
  return isIP(host) === 6 && !host.includes("%") ? new URL(`http://[${host}]`).hostname.slice(1, -1) : host;
}
