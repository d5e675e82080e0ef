/** Mutants that inject bugs into the certificate registry and CA rotation. */
import { HARD_SECONDS, type KnownBug, type Mutant } from "./mutant.ts";

const PKI = "lifecycle/src/pki";

/** Returns a mutant with one edit in lifecycle/src/pki. */
function mutant(id: string, fault: string, file: string, find: string, put: string): Mutant {
  return { id, fault, losesData: false, needsPki: true, edits: [{ file: `${PKI}/${file}`, find, put }] };
}

export const PKI_BUGS: readonly KnownBug[] = [
  mutant(
    "pki-acknowledged-by-one",
    "A revocation is acknowledged as soon as one voter has stored it.",
    "registry-quorum.ts",
    '"confirmed").length < majorityOf(voters.length)',
    '"confirmed").length < 1',
  ),
  mutant(
    "pki-confirmed-from-memory",
    "A member serves its registry to the others before it is on disk, and so confirms what a crash can undo.",
    "registry-replica.ts",
    "    this.#current = merged;\n",
    "    this.#current = merged;\n    this.#versions = { forMembers: this.#versionOf(merged) };\n",
  ),
  mutant(
    "pki-no-gate-at-start",
    "A starting member admits clients before it has heard from the voters.",
    "registry-service.ts",
    'return this.#phase === "synced";',
    'return this.#phase !== "created";',
  ),
  mutant(
    "pki-lost-file-taken-as-empty",
    "A member takes a corrupt or missing registry file for an empty registry.",
    "registry-replica.ts",
    "this.#loss = loss;",
    "this.#loss = null;",
  ),
  mutant(
    "pki-poll-outlives-connection",
    "After a partition or a restart, a machine keeps waiting for a response on the dead connection.",
    "registry-puller.ts",
    "if (hasReconnected || ",
    "if (",
  ),
  mutant(
    "pki-name-revoked-for-ever",
    "The revocation of a name also covers the certificates that are issued afterwards.",
    "verdict.ts",
    "!issuedAfter.includes(id)",
    "true",
  ),
  mutant(
    "pki-name-revoked-once",
    "Revoking a name a second time reuses the first revocation, which spares the certificates issued in between.",
    "revocation.ts",
    "!isReusable && earlier[0]",
    "earlier[0]",
  ),
  mutant(
    "pki-shed-at-any-drop",
    "Dropping old clients also sheds the revocations of the new CA's clients.",
    "registry.ts",
    "!cas.every((ca) => isCaDropped(rotation, ca))",
    "!cas.some((ca) => isCaDropped(rotation, ca))",
  ),
  mutant(
    "pki-old-member-unpinned",
    "A member certificate of an old CA is accepted whatever its key.",
    "rotation.ts",
    "pinsOf(latest, key).length > 0",
    "true",
  ),
  mutant(
    "pki-pins-ignored",
    "A rotation rejects the old certificates of the pinned members too.",
    "rotation.ts",
    "pinsOf(latest, key).length > 0",
    "false",
  ),
  mutant(
    "pki-old-observer-renewed",
    "Any observer certificate of an old CA is renewed, although the old key can forge one.",
    "rotation.ts",
    "latest?.plan.observers.includes(key) === true",
    "latest !== undefined",
  ),
  mutant(
    "pki-key-used-by-minority",
    "The new CA issues certificates before a majority of voters have its key.",
    "rotation-controller.ts",
    "if ((voters.length - behind.length) * 2 <= voters.length) return;",
    "",
  ),
  {
    ...mutant(
      "pki-rotation-ahead-of-disk",
      "A sole voter switches to the new CA before it has stored the rotation, and a crash leaves no record of the old CA.",
      "rotation-controller.ts",
      "await registry.update((same) => same);",
      "",
    ),
    found: "p111:30s",
  },
  mutant(
    "pki-old-clients-dropped-early",
    "Retiring the old CA rejects its clients, although the operator has not dropped them.",
    "rotation.ts",
    "later.some(({ phase }) => phase >= Phase.Dropped)",
    "later.some(({ phase }) => phase >= Phase.Retired)",
  ),
  mutant(
    "pki-drop-spares-earlier-cas",
    "A drop rejects only the clients of the last CA, and not those of the CAs before it.",
    "rotation.ts",
    "return later.some(",
    "return later.slice(0, 1).some(",
  ),
  {
    id: "pki-dropped-clients-return",
    fault:
      "After a recovery on a voter that has missed a CA rotation, dropped client files stay valid although an old member shows the newer CA.",
    losesData: false,
    needsLifecycle: true,
    allowedSeconds: HARD_SECONDS,
    edits: [{ file: `${PKI}/rotation.ts`, find: 'kind === "client" && mayBeDropped(state, presented)', put: "false" }],
  },
  mutant(
    "pki-chain-of-one",
    "A member presents only the last cross-certificate, so a client or sleeper that is two rotations behind cannot verify it.",
    "ca-trust.ts",
    "chain.length === CROSS_CERTIFICATES_MAX",
    "chain.length === 1",
  ),
];
