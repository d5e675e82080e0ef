/**
 * Collects the certificate registry for a cluster that a disaster recovery creates. The data may go back in time, but no
 * revocation may: the registries of all directories that were read, and of all members that still run, are merged.
 */
import type { CachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import { Registry, type RegistryParts } from "@quorate/lifecycle/pki/registry";
import { CorruptRegistry, decodeRegistry } from "@quorate/lifecycle/pki/registry-codec";
import { knowsAllRevocations, type PullState } from "@quorate/lifecycle/pki/registry-quorum";
import { mergeRotations, successionOf } from "@quorate/lifecycle/pki/rotation";
import { admitRotations } from "@quorate/lifecycle/pki/rotation-admission";
import { idText } from "@quorate/membership";
import type { HttpClient } from "../peers/http-client.ts";
import { BuiltInCa } from "../pki/built-in-ca.ts";
import { ROTATION_VERIFIER } from "../pki/ca-certificates.ts";
import { isSameLineage } from "../pki/ca-state.ts";
import { acceptLoss, RegistryFile, spool } from "../pki/registry-file.ts";
import { fetchRegistry } from "../pki/registry-route.ts";

export interface RegistrySources {
  /** The data directory of the new cluster's first member. */
  readonly dataDirectory: string;
  /** The data directories that were read, with the member lists that they hold. Snapshot files are ignored. */
  readonly copies: readonly { readonly path: string; readonly roster: CachedMemberList | null }[];
  /** The old cluster; null if nothing is known of it. */
  readonly old: CachedMemberList | null;
}

export interface CollectedRegistry {
  readonly registry: Registry;
  /** True if at least one source had not lost its registry. */
  readonly hasIntactSource: boolean;
  /** True if enough voters of the old cluster were read to include every acknowledged revocation. */
  readonly isComplete: boolean;
}

const RESPONSE_TIMEOUT_MS = 2000;

/** Reads and fetches the registries, and changes nothing. Resolves with null if no source has a built-in CA. */
export async function collectRegistry(sources: RegistrySources, http: HttpClient): Promise<CollectedRegistry | null> {
  const { dataDirectory, copies, old } = sources;
  const directories = [{ path: dataDirectory, roster: old }, ...copies].flatMap(({ path, roster }) => {
    const lineage = new BuiltInCa(`${path}/authority`).lineage();
    return lineage.cas.length === 0
      ? []
      : { ...lineage, roster, loss: new RegistryFile(`${path}/authority`).load().loss };
  });
  if (directories.length === 0) return null;
  let registry = Registry.EMPTY;
  const states = new Map<bigint | undefined, PullState>();
  const add = (id: bigint | undefined, found: RegistryParts, isLost: boolean): void => {
    registry = registry.merge(found);
    if (states.get(id) !== "intact") states.set(id, isLost ? "lost" : "intact");
  };
  for (const each of directories) {
    if (isSameLineage(directories[0]!, each)) add(each.roster?.memberId, each.registry, each.loss !== null);
  }
  const pulls = (old?.members ?? []).map(async ({ id, peerUrls }) => {
    const request = { clusterId: idText(old!.clusterId), selfId: idText(old!.memberId), digest: "", waits: false };
    const outcome = await fetchRegistry(
      http,
      { id: idText(id), peerUrls },
      { ...request, timeoutMs: RESPONSE_TIMEOUT_MS },
    );
    if (outcome.kind === "unsupported" && !states.has(id)) states.set(id, "unsupported");
    if (outcome.kind !== "registry" || outcome.encoded === null) return;
    try {
      // An attacker with an old CA's key may respond at the address of a lost member.
      const fetched = decodeRegistry(outcome.encoded);
      const rotation = admitRotations(registry.rotation, fetched.rotation, directories[0]!.cas[0]!, ROTATION_VERIFIER);
      add(id, { ...fetched, rotation }, outcome.isLost);
    } catch (error) {
      if (!(error instanceof CorruptRegistry)) throw error;
    }
  });
  await Promise.all(pulls);
  const voters = old?.members.filter(({ isLearner }) => !isLearner) ?? [];
  return {
    registry,
    hasIntactSource: [...states.values()].includes("intact"),
    isComplete: knowsAllRevocations(voters.map(({ id }) => states.get(id) ?? "unreachable")),
  };
}

/**
 * True if `ca` has a CA key that no rotation has replaced, as far as it and the `others` know. A voter that was down
 * during a rotation has only the old key, with which the new cluster could issue nothing that it accepts.
 */
export function hasIssuingKey(ca: BuiltInCa, others: readonly BuiltInCa[]): boolean {
  if (!ca.hasKey) return false;
  const [own = ""] = ca.lineage().cas;
  const rotation = [ca, ...others].map((each) => each.lineage().registry.rotation).reduce(mergeRotations);
  const { issuer, latest } = successionOf(rotation, own) ?? {};
  return issuer === undefined || own === latest!.fingerprint || ca.keyPemOf(issuer.fingerprint) !== null;
}

/** Leaves a collected registry for the member in `dataDirectory`, if that has a CA. Throws system errors. */
export function keepRegistry(dataDirectory: string, collected: CollectedRegistry): void {
  const directory = `${dataDirectory}/authority`;
  if (!new BuiltInCa(directory).exists) return;
  spool(directory, collected.registry);
  if (collected.hasIntactSource && new RegistryFile(directory).load().loss !== null) acceptLoss(directory);
}
