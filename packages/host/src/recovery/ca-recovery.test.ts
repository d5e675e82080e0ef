import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import type { CachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import { applyCa } from "@quorate/lifecycle/pki/recovered-ca";
import { Registry } from "@quorate/lifecycle/pki/registry";
import { encodeRegistry } from "@quorate/lifecycle/pki/registry-codec";
import { NO_ROTATION, Phase } from "@quorate/lifecycle/pki/rotation";
import { signedTextOf } from "@quorate/lifecycle/pki/rotation-admission";
import type { Copy } from "../offline-tools/recovery-source.ts";
import type { HttpClient } from "../peers/http-client.ts";
import { BuiltInCa } from "../pki/built-in-ca.ts";
import { MachineClock } from "../system/clock.ts";
import { backupCaIn, planCaRecovery } from "./ca-recovery.ts";

const root = mkdtempSync(join(tmpdir(), "registry-recovery-"));
after(() => rmSync(root, { recursive: true }));

const NOBODY_RESPONDS = { download: () => Promise.reject(new Error("connection refused")) } as unknown as HttpClient;
const members = [1n, 2n, 3n].map((id) => ({
  id,
  name: "",
  peerUrls: [`https://m${id}:1`],
  clientUrls: [],
  isLearner: false,
}));

/** Creates the data directory of one of three voters, which has stored the revocation of `name`. */
function voter(memberId: bigint, name: string, sharesCaOf?: { readonly ca: BuiltInCa }) {
  const path = mkdtempSync(join(root, "data-"));
  const ca = new BuiltInCa(join(path, "authority"));
  mkdirSync(ca.directory);
  if (sharesCaOf === undefined) ca.create(new MachineClock());
  else ca.adopt({ ...sharesCaOf.ca.state(), registry: Registry.EMPTY });
  const revocation = { id: name, kind: "name", value: name, by: "", revokedAtMs: 0, cas: [] } as const;
  ca.registry.spool(Registry.EMPTY.with({ revocations: [revocation] }));
  const roster: CachedMemberList = { clusterId: 7n, memberId, members, replaces: [] };
  return { path, roster, ca };
}

async function collected(own: ReturnType<typeof voter>, other = own, http = NOBODY_RESPONDS) {
  const [copy, ...others] = [own, other].map(({ path, roster }) => ({ path, roster }) as Copy);
  return (await planCaRecovery(own.ca, { copy: copy!, others, old: own.roster, along: [] }, [], http)).ca!;
}

test("a recovery knows all revocations only if it reads two of three voters, and ignores another cluster's", async () => {
  const own = voter(1n, "a");
  assert.ok((await collected(own)).isIncomplete);
  const foreign = await collected(own, voter(2n, "foreign"));
  assert.deepEqual([foreign.isIncomplete, foreign.registry.revocations.length], [true, 1]);
  const both = await collected(own, voter(2n, "b", own));
  assert.deepEqual([both.isIncomplete, both.registry.revocations.length], [false, 2]);
});

test("a lost registry is replaced only if another voter's was read", async () => {
  const own = voter(1n, "a");
  const directory = join(own.path, "authority");
  writeFileSync(join(directory, "registry"), "corrupt");
  applyCa(own.ca, await collected(own), new MachineClock());
  assert.throws(() => own.ca.registry.read(), /cannot be read/);
  applyCa(own.ca, await collected(own, voter(2n, "b", own)), new MachineClock());
  assert.equal(own.ca.registry.read().revocations.length, 2);
});

/** Returns a client to which the member 2 sends this registry. */
function sending(registry: Registry): HttpClient {
  const response = { status: 200, headers: { "x-server-from": "2" }, body: Buffer.from(encodeRegistry(registry)) };
  return { download: async () => response } as unknown as HttpClient;
}

test("a recovery takes a rotation from a running member only if the cluster's CA has signed the new one", async () => {
  const own = voter(1n, "a");
  const files = new BuiltInCa(join(own.path, "authority"));
  const origin = { fingerprint: files.fingerprint.toString("hex"), certificate: files.certificatePem };
  const [signer, clock] = [files.crypto, new MachineClock()];
  const { key, ...ca } = signer.create(clock);
  const pins = { clusterId: "7", members: [], observers: [] };
  const plan = { ...pins, generation: 1, certificate: ca.certificate, origin, startedAtMs: 0 };
  const takenWith = async (signerKey: string): Promise<string[]> => {
    const crossCertificates = { [origin.fingerprint]: signer.crossSign(ca, origin, signerKey, clock) };
    const signature = signer.sign(signedTextOf(plan), key);
    const rotations = { [ca.fingerprint]: { plan, signature, crossCertificates, phase: Phase.Dropped, progress: {} } };
    const http = sending(Registry.EMPTY.with({ rotation: { ...NO_ROTATION, rotations } }));
    const found = await collected(own, own, http);
    return Object.keys(found.registry.rotation?.rotations ?? {});
  };
  assert.deepEqual([await takenWith(files.keyPem), await takenWith(key)], [[ca.fingerprint], []]);
});

test("a backup can show a CA's fingerprint only if it has that CA's key", (t) => {
  const [real, planted] = [0, 1].map(() => {
    const ca = new BuiltInCa(mkdtempSync(join(tmpdir(), "quorate-")));
    t.after(() => rmSync(ca.directory, { recursive: true }));
    ca.create(new MachineClock());
    return ca;
  }) as [BuiltInCa, BuiltInCa];
  const withCertificates = (pem: string) => backupCaIn("b", { ...planted.exportState(), "authority.pem": pem });
  assert.deepEqual(backupCaIn("b", real.exportState()).cas[0], real.issuer());
  assert.deepEqual(withCertificates(planted.certificatePem + real.certificatePem).cas[0], planted.issuer());
  assert.throws(
    () => withCertificates(real.certificatePem + planted.certificatePem),
    /it is not the key of the CA; to restore only the data/,
  );
});
