import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import type { CachedMemberList } from "@quorate/lifecycle/directory/member-list-cache";
import { Registry } from "@quorate/lifecycle/pki/registry";
import { encodeRegistry } from "@quorate/lifecycle/pki/registry-codec";
import { NO_ROTATION, Phase } from "@quorate/lifecycle/pki/rotation";
import { signedTextOf } from "@quorate/lifecycle/pki/rotation-admission";
import type { HttpClient } from "../peers/http-client.ts";
import { BuiltInCa } from "../pki/built-in-ca.ts";
import { caSignerOf } from "../pki/ca-store.ts";
import { readRegistry, spool } from "../pki/registry-file.ts";
import { MachineClock } from "../system/clock.ts";
import { collectRegistry, keepRegistry } from "./registry-recovery.ts";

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
function voter(memberId: bigint, name: string, sharesCaOf?: { readonly path: string }) {
  const path = mkdtempSync(join(root, "data-"));
  const ca = new BuiltInCa(join(path, "authority"));
  mkdirSync(ca.directory);
  if (sharesCaOf === undefined) ca.create(new MachineClock());
  else ca.adopt(new BuiltInCa(join(sharesCaOf.path, "authority")));
  const revocation = { id: name, kind: "name", value: name, by: "", revokedAtMs: 0, cas: [] } as const;
  spool(ca.directory, Registry.EMPTY.with({ revocations: [revocation] }));
  const roster: CachedMemberList = { clusterId: 7n, memberId, members, replaces: [] };
  return { path, roster };
}

async function collected(own: ReturnType<typeof voter>, ...copies: ReturnType<typeof voter>[]) {
  return (await collectRegistry({ dataDirectory: own.path, copies, old: own.roster }, NOBODY_RESPONDS))!;
}

test("a recovery knows all revocations only if it reads two of three voters, and ignores another cluster's", async () => {
  const own = voter(1n, "a");
  assert.ok(!(await collected(own, own)).isComplete);
  const foreign = await collected(own, voter(2n, "foreign"));
  assert.deepEqual([foreign.isComplete, foreign.registry.revocations.length], [false, 1]);
  const both = await collected(own, voter(2n, "b", own));
  assert.deepEqual([both.isComplete, both.registry.revocations.length], [true, 2]);
});

test("a lost registry is replaced only if another voter's was read", async () => {
  const own = voter(1n, "a");
  const directory = join(own.path, "authority");
  writeFileSync(join(directory, "registry"), "corrupt");
  keepRegistry(own.path, await collected(own));
  assert.throws(() => readRegistry(directory), /cannot be read/);
  keepRegistry(own.path, await collected(own, voter(2n, "b", own)));
  assert.equal(readRegistry(directory).revocations.length, 2);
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
  const signer = caSignerOf(new MachineClock());
  const { key, ...ca } = signer.create();
  const pins = { clusterId: "7", members: [], observers: [] };
  const plan = { ...pins, generation: 1, certificate: ca.certificate, origin, startedAtMs: 0 };
  const takenWith = async (signerKey: string): Promise<string[]> => {
    const crossCertificates = { [origin.fingerprint]: signer.crossSign(ca, origin, signerKey) };
    const signature = signer.sign(signedTextOf(plan), key);
    const rotations = { [ca.fingerprint]: { plan, signature, crossCertificates, phase: Phase.Dropped, progress: {} } };
    const http = sending(Registry.EMPTY.with({ rotation: { ...NO_ROTATION, rotations } }));
    const found = await collectRegistry({ dataDirectory: own.path, copies: [], old: own.roster }, http);
    return Object.keys(found!.registry.rotation?.rotations ?? {});
  };
  assert.deepEqual([await takenWith(files.keyPem), await takenWith(key)], [[ca.fingerprint], []]);
});
