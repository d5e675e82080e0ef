import assert from "node:assert/strict";
import { test } from "node:test";
import { blockedRotationFinding, type ReportedMember } from "@quorate/health";
import { SeededRandom } from "@quorate/platform/simulated";
import { sweep } from "@quorate/platform/testing";
import { FIRST_CA, RotatingCluster, type RotatingVoter } from "../testing/rotating-cluster.ts";
import { CROSS_CERTIFICATES_MAX } from "./ca-trust.ts";
import { oldClientsOf, Sightings } from "./old-clients.ts";
import { type Issued, Registry } from "./registry.ts";
import { Phase } from "./rotation.ts";
import { presentedOf, verdictOf } from "./verdict.ts";

type Three = [RotatingVoter, RotatingVoter, RotatingVoter];

async function clusterOfThree(): Promise<[RotatingCluster, ...Three]> {
  const cluster = new RotatingCluster(3);
  await cluster.settle();
  return [cluster, ...(cluster.voters as Three)];
}

function issued(kind: Issued["kind"], id: string, ca = FIRST_CA, name = id): Issued {
  return { kind, id, key: id, name, ca, hosts: ["10.0.0.9"], expiresAtMs: 1e12, recordedAtMs: 0 };
}

function verdictAt({ registry }: RotatingVoter, record: Issued): string | null {
  return verdictOf(registry, presentedOf(record));
}

test("a rotation completes without a stopped voter, which catches up even after two rotations and a drop", async () => {
  const [cluster, a, b, c] = await clusterOfThree();
  c.isUp = false;
  for (const ca of ["ca1", "ca2"]) {
    await a.rotate();
    await cluster.settle();
    assert.deepEqual(b.admin.status(), { ca, phase: Phase.Retired, waitingMembers: ["m3"], waitingObservers: [] });
    await a.admin.dropOldClients(ca);
  }
  assert.equal(verdictAt(a, issued("member", c.key)), null);
  c.isUp = true;
  await cluster.settle();
  for (const { store } of cluster.voters) assert.deepEqual([store.keys, store.ownSigner()], [["ca2"], "ca2"]);
  assert.deepEqual(c.store.trust.chain, [
    "ca2 signed with key of ca1",
    "ca1 signed with key of first",
    "certificate of first",
  ]);
  assert.deepEqual(a.admin.status()!.waitingMembers, []);
});

test("no voter deletes the old key while only a minority has the new one", async () => {
  const [cluster, a, b, c] = await clusterOfThree();
  await a.rotate();
  b.isUp = c.isUp = false;
  cluster.nowMs += 1e6;
  await cluster.settle();
  assert.deepEqual([a.admin.status()!.phase, a.store.keys], [Phase.Trust, [FIRST_CA, "ca1"]]);
});

/** Returns what `cluster status` would learn of the members. With an even number of voters, the cluster has a witness. */
function reportedMembers({ members, up, voters }: RotatingCluster): ReportedMember[] {
  const witness = voters.length % 2 === 0 ? { id: "w", problem: null, isEngaged: false } : undefined;
  return members.map((member) => {
    const status = up.find(({ id }) => id === member.id)?.admin.status();
    if (status === undefined) return { ...member, kind: "silent", report: null } as unknown as ReportedMember;
    const phase = ["none", "trust", "reissue", "retired"][status?.phase ?? 0];
    const ca = { rotationCount: 1, phase, waitingMembers: [], removedKeyHolders: [] };
    return { ...member, kind: "reported", report: { id: member.id, witness, ca } } as unknown as ReportedMember;
  });
}

test("whichever voters die at whichever step of a rotation, the advice leads to its end while there is a quorum", async () => {
  const seen = new Set<string>();
  for (let size = 2; size <= sweep({ quick: 2, thorough: 4 }); size++) {
    for (let deadSet = 1; deadSet < 2 ** size; deadSet++) {
      const isDead = ({ id }: RotatingVoter): boolean => (deadSet >> (Number(id) - 1)) % 2 === 1;
      for (let stepCount = 0; stepCount <= 3 * size; stepCount++) {
        const cluster = new RotatingCluster(size);
        const { voters } = cluster;
        if (2 * voters.filter(isDead).length > size) break;
        await voters[0]!.rotate();
        for (const each of voters) each.pull(voters[0]!);
        for (let step = 0; step < stepCount; step++) {
          for (const other of voters) voters[step % size]!.pull(other);
          await voters[step % size]!.tick();
        }
        for (const each of voters) each.isUp = !isDead(each);
        await cluster.settle();
        const survivor = cluster.up[0]!;
        const { phase } = survivor.admin.status()!;
        const advised = blockedRotationFinding(reportedMembers(cluster))?.clusterCommand;
        const where = `${size} voters, dead set ${deadSet}, ${stepCount} steps`;
        const lacksMajority = 2 * cluster.up.length === size;
        assert.equal(advised !== undefined, phase === Phase.Trust && lacksMajority, where);
        seen.add(`${lacksMajority} ${phase}`);
        if (advised !== undefined) cluster.remove(voters.find(({ id }) => advised === `remove m${id}`)!);
        // From the next phase on there are join tokens, so `cluster replace` works, and removes a dead voter itself.
        else if (phase > Phase.Trust) cluster.remove(voters.find(isDead)!);
        await cluster.settle();
        await survivor.rotate();
        await cluster.settle();
        for (const { admin, store } of cluster.up) {
          const status = admin.status()!;
          assert.deepEqual([status.phase, store.keys], [Phase.Retired, [status.ca]], where);
        }
      }
    }
  }
  for (const phase of [Phase.Trust, Phase.Reissue, Phase.Retired]) assert.ok(seen.has(`true ${phase}`), `${phase}`);
});

test("a sole voter keeps the old CA until it has stored the rotation", async () => {
  const cluster = new RotatingCluster(1);
  const voter = cluster.voters[0]!;
  voter.isDiskFull = true;
  await assert.rejects(voter.rotate(), /no space/);
  await cluster.settle();
  assert.deepEqual([voter.store.issuer(), voter.store.keys], [FIRST_CA, [FIRST_CA, "ca1"]]);
  voter.isDiskFull = false;
  await cluster.settle();
  assert.deepEqual([voter.admin.status()!.phase, voter.store.keys], [Phase.Retired, ["ca1"]]);
});

test("a voter that cannot store the new key says that no rotation has begun", async () => {
  const [, a] = await clusterOfThree();
  a.store.saveKey = () => {
    throw new Error("no space left on device");
  };
  await assert.rejects(a.rotate(), /no rotation has begun, because .* \(no space left on device\)/);
  assert.equal(a.admin.status(), null);
});

test("running the command again resumes a rotation, until its outcome has been shown", async () => {
  const [cluster, a, b] = await clusterOfThree();
  await a.rotate();
  b.pull(a);
  assert.equal(await b.admin.plan(), null);
  await cluster.settle();
  assert.equal(await b.admin.plan(), null);
  await b.admin.finish("ca1");
  assert.equal((await b.admin.plan())!.members.length, 3);
});

test("a rotation whose only key is on a lost voter is replaced by the next command", async () => {
  const [cluster, a, b] = await clusterOfThree();
  await a.rotate();
  b.pull(a);
  a.isUp = false;
  await cluster.settle();
  await b.rotate();
  await cluster.settle();
  assert.deepEqual([b.admin.status()!.phase, b.store.keys], [Phase.Retired, ["ca2"]]);
});

test("the last rotation before old clients must be dropped can be replaced too, because none can be dropped during it", async () => {
  const [cluster, a, b] = await clusterOfThree();
  for (let count = 1; count < CROSS_CERTIFICATES_MAX; count++) {
    await a.rotate();
    await cluster.settle();
    await a.admin.finish(`ca${count}`);
  }
  await a.rotate();
  b.pull(a);
  a.isUp = false;
  await cluster.settle();
  await assert.rejects(b.admin.dropOldClients(b.admin.status()!.ca), /complete it with --rotate-ca first/);
  await b.rotate();
  await cluster.settle();
  const { ca, phase } = b.admin.status()!;
  assert.equal(phase, Phase.Retired);
  await b.admin.finish(ca);
  await assert.rejects(b.admin.plan(), /run --drop-old-clients first/);
  await b.admin.dropOldClients(ca);
});

test("a voter whose files are ahead of its registry after a crash keeps the new key", async () => {
  const [cluster, a] = await clusterOfThree();
  await a.rotate();
  const stored = a.registry;
  await cluster.settle();
  a.registry = stored;
  a.restart();
  await a.tick();
  assert.deepEqual([a.store.issuer(), a.store.keys], ["ca1", ["ca1"]]);
});

test("a voter keeps the new key while it fetches its lost registry, first from a voter that lacks the rotation", async () => {
  const [cluster, a, b, c] = await clusterOfThree();
  await a.rotate();
  await cluster.settle();
  await a.admin.finish("ca1");
  await a.rotate();
  b.pull(a);
  [a.registry, a.loss] = [Registry.EMPTY, "the registry is missing"];
  a.restart();
  a.pull(c);
  await a.tick();
  assert.deepEqual(a.store.keys, ["ca1", "ca2"]);
  a.pull(b);
  a.loss = null;
  await cluster.settle();
  for (const { store } of cluster.voters) assert.deepEqual(store.keys, ["ca2"]);
});

test("any voter can replace a rotation whose key the only voter that reported having it has lost", async () => {
  const [cluster, a, b] = await clusterOfThree();
  await a.rotate();
  b.pull(a);
  assert.equal(await b.admin.plan(), null, "the rotation is resumed until a fetch of its key has failed");
  a.store.keys = [FIRST_CA];
  await cluster.settle();
  await b.rotate();
  await cluster.settle();
  for (const { store } of cluster.voters) assert.deepEqual(store.keys, ["ca2"]);
});

test("the new key goes only to pinned current voters, and to voters with a certificate of the new CA", async () => {
  const [cluster, a, , c] = await clusterOfThree();
  c.isUp = false;
  await a.rotate();
  for (const step of [() => {}, () => cluster.settle()]) {
    await step();
    assert.equal(a.controller.keyFor("ca1", { signer: FIRST_CA, key: "another" }), null);
    assert.equal(a.controller.keyFor("ca1", { signer: FIRST_CA, key: c.key }), "key of ca1");
    assert.match(verdictAt(a, issued("member", "another"))!, /revoked by a rotation/);
  }
  assert.equal(a.controller.keyFor("ca1", { signer: "ca1", key: "another" }), "key of ca1");
  cluster.remove(c);
  assert.equal(a.controller.keyFor("ca1", { signer: FIRST_CA, key: c.key }), null);
  await cluster.settle();
  assert.match(verdictAt(a, issued("member", c.key))!, /revoked by a rotation/);
  assert.deepEqual(a.controller.removedHolders(), [{ id: "3", name: "m3", key: c.key }], "it has fetched the new key");
});

test("a voter that slept through a rotation is reported after its removal only if a recovery has kept its pin", async () => {
  for (const isRecovered of [false, true]) {
    const [cluster, a, , c] = await clusterOfThree();
    c.isUp = false;
    await a.rotate();
    await cluster.settle();
    cluster.remove(c);
    if (isRecovered) cluster.id = "recovered";
    a.restart();
    await a.tick();
    assert.equal(verdictAt(a, issued("member", c.key)) === null, isRecovered);
    assert.deepEqual(a.controller.removedHolders(), isRecovered ? [{ id: "3", name: "m3", key: c.key }] : []);
  }
});

test("old join tokens are rejected once a rotation begins, and old clients and unpinned observers when they are dropped", async () => {
  const [cluster, a] = await clusterOfThree();
  a.registry = a.registry.with({ issued: [issued("observer", "known")] });
  await a.rotate();
  const rejected = (): string[] =>
    [
      issued("joinToken", "token"),
      issued("client", "old"),
      issued("client", "new", "ca1"),
      issued("observer", "known"),
      issued("observer", "unknown"),
      issued("member", "known", FIRST_CA, "an observer's key as a member"),
    ].flatMap((each) => (verdictAt(a, each) === null ? [] : each.name));
  assert.deepEqual(rejected(), ["token", "an observer's key as a member"]);
  await assert.rejects(a.admin.dropOldClients("ca1"), /is under way/);
  await cluster.settle();
  a.registry = a.registry.with({ issued: [issued("observer", "unknown")] });
  await a.admin.dropOldClients("ca1");
  assert.deepEqual(rejected(), ["token", "old", "unknown", "an observer's key as a member"]);
  assert.deepEqual(
    (await a.admin.plan())!.observers.map(({ key }) => key),
    ["known"],
  );
});

test("a rotation is refused for a learner, an unknown or changed key, or a plan that is out of date", async () => {
  const [cluster, a, b] = await clusterOfThree();
  const pins = (await a.admin.plan())!;
  a.registry = a.registry.with({ issued: [issued("observer", "late")] });
  await assert.rejects(a.admin.begin(pins), /have changed since the plan was shown/);
  a.keys.record(b.id, "another", () => false);
  await assert.rejects(a.admin.plan(), /url-2 presents another key than m2 had/);
  for (const [isLearner, why] of [
    [true, /m4 is still joining/],
    [false, /never seen the key of m4/],
  ] as const) {
    cluster.members = [...cluster.members.slice(0, 3), { id: "4", name: "m4", peerUrls: ["url-4"], isLearner }];
    await assert.rejects(b.admin.plan(), why);
  }
  assert.deepEqual([a.admin.status(), a.store.keys], [null, [FIRST_CA]]);
});

test("a removed voter is reported until a rotation, unless it confirms in time that it has deleted the key", async () => {
  const cluster = new RotatingCluster(5);
  const [a, b, c] = cluster.voters as Three;
  await cluster.settle();
  cluster.remove(b);
  assert.deepEqual(
    [b, c].map(({ id, key }) => a.controller.awaitsDeletion(id, key)),
    [true, false],
  );
  await a.controller.confirmDeletion(b.key);
  assert.equal(a.controller.keyFor(FIRST_CA, { signer: FIRST_CA, key: b.key }), null, "it cannot fetch the key again");
  c.isUp = false;
  cluster.nowMs += 61_000;
  cluster.remove(c);
  await a.controller.confirmDeletion(c.key);
  await cluster.settle();
  for (const { controller } of cluster.up)
    assert.deepEqual(controller.removedHolders(), [{ id: "3", name: "m3", key: c.key }]);
  await a.rotate();
  await cluster.settle();
  assert.deepEqual(a.controller.removedHolders(), []);
});

test("a machine that rejoins under a new ID after a rotation is neither awaited nor reported as removed", async () => {
  const [cluster, a, , c] = await clusterOfThree();
  await a.rotate();
  await cluster.settle();
  cluster.remove(c);
  cluster.members.push({ id: "4", name: "m3", peerUrls: ["url-3"], isLearner: false });
  a.keys.record("4", c.key, () => false);
  await cluster.settle();
  assert.deepEqual([a.admin.status()!.waitingMembers, a.controller.removedHolders()], [[], []]);
  assert.equal(a.controller.keyFor("ca1", { signer: "ca1", key: c.key }), "key of ca1");
});

test("old clients are those that were not renewed, and those that still connect although they were", async () => {
  const [cluster, a] = await clusterOfThree();
  await a.rotate();
  await cluster.settle();
  const old = ["idle", "moved", "copied"].map((name) => issued("client", name));
  const renewed = ["moved", "copied"].map((name) => issued("client", `${name} 2`, "ca1", name));
  const registry = a.registry.with({ issued: [...old, ...renewed] });
  const sightings = new Sightings();
  for (const each of [old[2]!, ...renewed]) sightings.record(registry, presentedOf(each), "10.0.0.7", 5);
  assert.deepEqual(oldClientsOf(registry, sightings.list(registry, new Map(), 6), 6), [
    { name: "copied", seenAtMs: 5, address: "10.0.0.7" },
    { name: "idle", seenAtMs: null, address: "" },
  ]);
});

test("concurrent rotations, amid restarts and stale registries, converge on one CA that chains to every earlier issuer", async () => {
  for (let seed = 1; seed <= sweep({ quick: 10, thorough: 40 }); seed++) {
    const random = new SeededRandom(seed);
    let count = 0;
    const cluster = new RotatingCluster(3, () => `${random.below(1000)}-${++count}`);
    const anyVoter = (): RotatingVoter => cluster.voters[random.below(3)]!;
    const issuers = new Set<string>();
    for (let step = 0; step < 80; step++) {
      const [voter, choice] = [anyVoter(), random.below(20)];
      if (choice < 2 && count < 4) await voter.rotate().catch(() => {});
      else if (choice < 3) voter.restart();
      else if (choice < 5) cluster.nowMs += 11_000;
      else if (choice < 12) voter.pull(anyVoter());
      else await voter.tick();
      if (voter.store.keys.includes(voter.store.issuer())) issuers.add(voter.store.issuer());
    }
    await cluster.settle();
    const latest = cluster.voters[0]!.admin.status();
    if (latest === null) continue;
    for (const { store, admin } of cluster.voters) {
      assert.deepEqual(admin.status(), { ...latest, phase: Phase.Retired, waitingMembers: [] }, `seed ${seed}`);
      assert.deepEqual([store.keys, store.ownSigner()], [[latest.ca], latest.ca], `seed ${seed}`);
      const trusted: string[] = [latest.ca, ...store.trust.trusted.map(({ fingerprint }) => fingerprint)];
      for (const ca of issuers) {
        assert.ok(trusted.includes(ca), `seed ${seed}: clients of ${ca} are accepted`);
        assert.ok(
          store.trust.chain.some((each) => each.includes(ca)),
          `seed ${seed}: clients of ${ca} verify the chain`,
        );
      }
    }
  }
});

test("a voter that cannot read its key file responds to its peers as one without the key", async (t) => {
  const [cluster, a, b, c] = await clusterOfThree();
  cluster.remove(b);
  t.mock.method(a.store, "keyOf", () => {
    throw new Error("EACCES: permission denied");
  });
  assert.equal(a.controller.keyFor(FIRST_CA, { signer: FIRST_CA, key: c.key }), null);
  assert.equal(a.controller.awaitsDeletion(b.id, b.key), false);
  assert.deepEqual(a.controller.heldKeys(), { [FIRST_CA]: false });
});
