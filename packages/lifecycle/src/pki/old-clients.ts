/** Finds the clients that still use an old CA after a rotation: from the registry, and from who actually connects. */
import { plainAddress } from "@quorate/platform";
import type { Registry } from "./registry.ts";
import { rotationsOf, successionOf } from "./rotation.ts";
import { type Presented, presentedOf, verdictOf } from "./verdict.ts";

/** A client, or an observer that is not pinned, with a certificate of an old CA. */
export interface OldClient {
  readonly name: string;
  /** When a member last accepted a connection of it, or found one open, in milliseconds since 1970; null for never. */
  readonly seenAtMs: number | null;
  /** The IP address of that connection; empty if there was none. */
  readonly address: string;
}

/** The maximum number of old clients whose connections a member remembers. Beyond it, the oldest are dropped. */
const SIGHTINGS_MAX = 1000;

/** The old clients that have connected to this member or observer, one for each name and address. */
export class Sightings {
  readonly #byClient = new Map<string, OldClient & { readonly presented: Presented }>();

  record(registry: Registry, presented: Presented, remoteAddress: string, nowMs: number): void {
    if (!isOldClient(registry, presented)) return;
    const address = plainAddress(remoteAddress);
    const id = `${address} ${nameOf(presented)}`;
    this.#byClient.delete(id);
    this.#byClient.set(id, { name: nameOf(presented), address, seenAtMs: nowMs, presented });
    if (this.#byClient.size > SIGHTINGS_MAX) this.#byClient.delete(this.#byClient.keys().next().value!);
  }

  /** Records the `open` connections first. Leaves out the clients that have been revoked or dropped since. */
  list(
    registry: Registry,
    open: ReadonlyMap<{ remoteAddress?: string | undefined }, Presented>,
    nowMs: number,
  ): OldClient[] {
    for (const [{ remoteAddress = "" }, presented] of open) this.record(registry, presented, remoteAddress, nowMs);
    return [...this.#byClient.values()]
      .filter(({ presented }) => isOldClient(registry, presented))
      .map(({ name, seenAtMs, address }) => ({ name, seenAtMs, address }));
  }

  clear(): void {
    this.#byClient.clear();
  }
}

/**
 * Returns the old clients, sorted by name: the latest of the members' `sightings` for each name and address, and each
 * other name that has an unexpired certificate of an old CA and none of the new one.
 */
export function oldClientsOf(registry: Registry, sightings: readonly OldClient[], nowMs: number): OldClient[] {
  const valid = registry.issued
    .filter(({ kind, expiresAtMs }) => kind === "client" && expiresAtMs > nowMs)
    .map(presentedOf)
    .filter((each) => verdictOf(registry, each) === null);
  const old = new Set(valid.filter((each) => isOldClient(registry, each)));
  const covered = new Set([...valid.filter((each) => !old.has(each)), ...sightings].map(({ name }) => name));
  const unseen = [...old]
    .filter(({ name }) => !covered.has(name))
    .map(({ name }) => ({ name, seenAtMs: null, address: "" }));
  const all = [...unseen, ...sightings.toSorted((a, b) => (a.seenAtMs ?? 0) - (b.seenAtMs ?? 0))];
  const latest = new Map(all.map((each) => [`${each.name} ${each.address}`, each]));
  return [...latest].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, each]) => each);
}

/** True if an old CA has signed a client certificate that was neither recorded by its issuer nor seen before that CA's rotation. */
export function isUnrecordedOldClient(registry: Registry, presented: Presented): boolean {
  if (!isOldClient(registry, presented)) return false;
  const { serial, key, name, ca } = presented;
  const record = registry.find("client", serial);
  if (record?.key !== key || record.name !== name) return true;
  const successors = rotationsOf(registry.rotation, ca).filter(({ crossCertificates }) => ca in crossCertificates);
  return record.isDiscovered === true && successors.some(({ plan }) => plan.startedAtMs <= record.recordedAtMs);
}

function isOldClient(registry: Registry, presented: Presented): boolean {
  const { kind, ca, key } = presented;
  const latest = kind === "client" || kind === "observer" ? successionOf(registry.rotation, ca)?.latest : undefined;
  if (latest === undefined || latest.fingerprint === ca) return false;
  return !(kind === "observer" && latest.plan.observers.includes(key)) && verdictOf(registry, presented) === null;
}

function nameOf({ kind, name, hosts }: Presented): string {
  return kind === "observer" ? `observer at ${hosts[0] ?? "an unknown address"}` : name;
}
