/**
 * Chooses the CA state of a cluster that a disaster recovery creates. The data may go back in time, but no revocation or
 * rotation may: the registries of all copies that were read, and of all members that still run, are merged. The CA that
 * issues according to them is kept if anyone has its key, so that the certificates of clients and members stay valid.
 *
 * Anyone who knows a recipient can encrypt a backup, and the CA certificate is public. So only a backup that has the
 * key of a machine's issuing CA, or of a successor that this CA has signed, counts. A machine without a CA takes any
 * backup's, and the operator checks its fingerprint.
 *
 * A recovery cannot take a rotation that only unreachable voters have stored. It leaves a mark instead, by which the
 * client certificates from before it are rejected as soon as any machine shows a newer CA (rotation.ts).
 */
import { type Clock, nullOnError } from "@quorate/platform";
import type { CachedMemberList } from "../directory/member-list-cache.ts";
import { type CaFiles, type CaState, isSameLineage } from "./ca-files.ts";
import { Registry } from "./registry.ts";
import { decodeRegistry } from "./registry-codec.ts";
import type { FetchOutcome } from "./registry-deps.ts";
import { hasHeardMajority, knowsAllRevocations, type PullState } from "./registry-quorum.ts";
import { missedRotationOf, missesRotation, NO_ROTATION, successionOf } from "./rotation.ts";
import { admitRotations } from "./rotation-admission.ts";

export interface CaSources {
  /** The files of the new cluster's first member, which may not exist yet. */
  readonly own: CaFiles;
  /** The other data directories that were read, best first, each with the ID of its member. */
  readonly copies: readonly { readonly files: CaFiles; readonly memberId: bigint | undefined }[];
  /** The states in the encrypted backups that were read. */
  readonly backups: readonly CaState[];
  /** The old cluster; null if nothing is known of it. */
  readonly old: Pick<CachedMemberList, "memberId" | "members" | "witness"> | null;
  /** What its members have responded to a request for their registry, by ID. */
  readonly fetched: ReadonlyMap<bigint, FetchOutcome>;
  /** The verified chains that callers have presented; see {@link missedRotationOf}. */
  readonly chains: readonly (readonly string[])[];
  /** True if a voter of the old cluster will be part of the new one, and so can supply the key later. */
  readonly isVoterAlong: boolean;
}

export interface CaPlan {
  /**
   * Where the key of the issuing CA comes from: this machine, a voter that sends it once the cluster runs, a new CA that
   * no client trusts yet, or a copy or backup.
   */
  readonly source: "own" | "voter" | "create" | CaState;
  /** The fingerprint of the CA that issues according to the sources; empty if none has a CA. */
  readonly issuer: string;
  /** The fingerprints of the CAs in the files that the new cluster keeps. */
  readonly cas: readonly string[];
  readonly registry: Registry;
  /** True if this machine has lost its registry, and another source has not. */
  readonly repairsLoss: boolean;
  /** True if the CA is kept, but too few voters were read to include every acknowledged revocation and rotation. */
  readonly isIncomplete: boolean;
  /** True if a caller has shown a rotation that no source has. */
  readonly missesRotation: boolean;
}

/** Reads the sources, and changes nothing. Throws system errors. */
export function planCa({ own, copies, backups, old, fetched, chains, isVoterAlong }: CaSources): CaPlan {
  const mine = { ...own.state(), memberId: old?.memberId };
  const directories = [mine, ...copies.map(({ files, memberId }) => ({ ...files.state(), memberId }))];
  const withKey = [...directories, ...backups].filter(({ keys }) => keys.length > 0);
  const base = [mine, ...withKey, ...directories].find(({ cas }) => cas.length > 0) ?? mine;
  const [baseCa = ""] = base.cas;
  const related = directories.filter((each) => isSameLineage(base, each));
  let registry = related.reduce((all, each) => all.merge(each.registry), base.registry);
  const states = new Map<bigint | undefined, PullState>();
  const hear = (id: bigint | undefined, state: PullState): void => {
    if (states.get(id) !== "intact") states.set(id, state);
  };
  for (const { memberId, loss } of related) hear(memberId, loss === null ? "intact" : "lost");
  // An attacker with an old CA's key may respond at the address of a lost member.
  const merged = (other: Registry): Registry =>
    registry.merge({ ...other, rotation: admitRotations(registry.rotation, other.rotation, baseCa, own.crypto) });
  for (const [id, outcome] of fetched) {
    if (outcome.kind !== "registry") continue;
    const other = nullOnError(() => decodeRegistry(outcome.encoded ?? ""));
    if (other === null) continue;
    registry = merged(other);
    hear(id, outcome.isLost ? "lost" : "intact");
  }
  // The files may be ahead of the registry after a crash.
  const issuerIn = ({ rotation }: Registry): string => {
    const succession = successionOf(rotation, baseCa);
    return succession === null || succession.latest.fingerprint === baseCa ? baseCa : succession.issuer.fingerprint;
  };
  const isProven = (backup: CaState): boolean => backup.keys.includes(issuerIn(merged(backup.registry)));
  for (const backup of backups) if (isProven(backup)) registry = merged(backup.registry);
  for (const chain of chains)
    registry = registry.with({ rotation: missedRotationOf(registry.rotation, baseCa, chain) });

  const issuer = issuerIn(registry);
  const holder = [...related, ...backups].find(({ keys }) => keys.includes(issuer));
  // A key that cannot be parsed is kept too, because it may be the last copy.
  const hasKey = holder === mine || (own.hasKey && issuer === (mine.cas[0] ?? issuer));
  const source = hasKey ? "own" : (holder ?? (isVoterAlong ? "voter" : "create"));
  const voters = old?.members.filter(({ isLearner }) => !isLearner) ?? [];
  const heard = voters.map(({ id }) => states.get(id) ?? "unreachable");
  const keepsCa = source !== "create" && baseCa !== "";
  return {
    source,
    issuer,
    cas: (typeof source === "string" ? mine : source).cas,
    registry,
    repairsLoss: mine.loss !== null && [...states.values()].includes("intact"),
    isIncomplete: keepsCa && mayMissChanges(heard, old?.witness !== undefined),
    missesRotation: keepsCa && missesRotation(registry.rotation),
  };
}

/** Carries out a plan in a directory that exists. Afterwards, renew the member's certificate. Throws system errors. */
export function applyCa(
  own: CaFiles,
  { source, issuer, registry, repairsLoss, isIncomplete }: CaPlan,
  clock: Clock,
): void {
  if (source === "create") return own.create(clock);
  if (typeof source !== "string") own.adopt({ ...source, registry });
  if (!own.exists) return;
  own.registry.spool(isIncomplete ? registry.merge(recoveryMark(own, issuer)) : registry);
  if (repairsLoss) own.registry.acceptLoss();
}

/** True if the old voters that a recovery has not heard could have acknowledged a revocation or rotation on their own. */
export function mayMissChanges(voters: readonly PullState[], hasWitness: boolean): boolean {
  // With a witness, half of the voters can remove the others, and then revoke without them.
  return !(hasWitness ? hasHeardMajority(voters) : knowsAllRevocations(voters));
}

/** Returns a new mark of a recovery that keeps the CA `issuer`, and may have missed its rotation. */
export function recoveryMark(own: CaFiles, issuer: string): Registry {
  return Registry.EMPTY.with({ rotation: { ...NO_ROTATION, recoveries: { [own.io.newId()]: issuer } } });
}

/** Describes what a recovery does with the CA in a backup, as a step of the plan. `plan` is null without a built-in CA. */
export function backupStepText(plan: CaPlan | null, backups: readonly CaState[]): string {
  const taken = backups.find((each) => each === plan?.source);
  const ca = (taken ?? backups[0]!).cas[0]!;
  if (plan === null)
    return `ignore the backup's CA (fingerprint ${ca}), because this member has no built-in CA; a restore with --address takes it`;
  if (taken !== undefined)
    return `take the CA with the fingerprint ${ca} and its revocations from the backup: client files keep working, also those that were revoked after the backup`;
  if (plan.cas[0] === ca)
    return `keep the CA with the fingerprint ${ca}, and the revocations of both this machine and the backup`;
  return plan.cas.includes(ca)
    ? `keep this machine's CA and revocations; a CA rotation separates them from the backup's CA (fingerprint ${ca})`
    : `ignore the backup's CA (fingerprint ${ca}) and its revocations, because this machine has another CA; a restore into an empty --data-dir takes them`;
}
