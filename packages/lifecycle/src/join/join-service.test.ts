import assert from "node:assert/strict";
import { createPublicKey, X509Certificate } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import type { Member } from "@quorate/membership";
import { silentLog } from "@quorate/platform";
import type { MembersOutcome } from "../../../host/src/peers/peer-client.ts";
import { BuiltInCa } from "../../../host/src/pki/built-in-ca.ts";
import { type JoinHost, type JoinRegistry, type JoinRequest, JoinService } from "./join-service.ts";
import { encodeJoinToken } from "./join-token.ts";

const directory = mkdtempSync(join(tmpdir(), "service-"));
after(() => rmSync(directory, { recursive: true }));

const NOW_MS = Date.UTC(2026, 5, 1);
const clock = { wallMs: () => NOW_MS, monotonicMs: () => 0 };
const authority = new BuiltInCa(directory);
authority.create(clock);

const URL = "https://10.0.0.2:2380";
const ID = 5n;
const FIRST: Member = { id: 1n, name: "a", peerUrls: ["https://10.0.0.1:2380"], clientUrls: ["x"], isLearner: false };
const NEW: Member = { id: ID, name: "", peerUrls: [URL], clientUrls: [], isLearner: true };

const invitation = {
  memberId: ID,
  replaces: 0n,
  untilMs: NOW_MS + 60_000,
  authority: authority.fingerprint,
  peers: ["10.0.0.1:2380"],
};
const code = encodeJoinToken(invitation, authority.joinTokenSecret);

const NOTHING_REVOKED: JoinRegistry = {
  unsyncedReason: () => null,
  checkToken: () => null,
  checkCertificate: () => null,
  admitIssued: () => null,
  revocationIdsOf: () => [],
};

interface Scene extends Partial<JoinHost> {
  readonly asked?: Partial<JoinRequest>;
  readonly known?: readonly Member[];
  readonly reached?: MembersOutcome;
  readonly registry?: Partial<JoinRegistry>;
}

/** Returns the join service's response to a joining member. By default the service is a leader that would admit it. */
function answerTo(wants: JoinRequest["wants"], { asked, known = [], reached, registry, ...host }: Scene = {}) {
  const members = [FIRST, ...known];
  const defaults: JoinHost = {
    clusterId: 7n,
    clusterVersion: () => "3.7.0",
    members: () => members,
    isRemoved: () => false,
    leader: () => FIRST.id,
    isConnected: () => false,
    hasWitness: () => false,
    add: (member, done) => {
      members.push(member);
      done(null);
    },
    changeMembership: (_change, done) => done({ kind: "done" }),
  };
  const client = {
    members: async () => reached ?? { kind: "unreachable" as const, message: "", isOtherService: true },
  };
  const service = new JoinService({
    authority,
    registry: { ...NOTHING_REVOKED, ...registry },
    admitObserver: () => assert.fail("no observer asks"),
    host: { ...defaults, ...host },
    client,
    clock,
    log: silentLog,
  });
  const publicKey = createPublicKey(authority.memberKey()).export({ type: "spki", format: "pem" }) as string;
  return service.answer({ code, peerUrl: URL, wants, publicKey, discardsRotation: true, ...asked });
}

async function refusal(wants: JoinRequest["wants"], scene: Scene): Promise<string> {
  const answer = await answerTo(wants, scene);
  assert.equal(answer.kind, "refused");
  return (answer as { readonly why: string }).why;
}

test("a machine that would not discard a missed rotation gets no certificate", async () => {
  assert.match(await refusal("certificate", { asked: { discardsRotation: false } }), /upgrade it to 1\.3\.0/);
});

test("a joining member receives a certificate, is added as a learner and is promoted", async () => {
  const certified = await answerTo("certificate");
  assert.equal(certified.kind, "certificate");
  assert.ok(new X509Certificate((certified as { readonly certificate: string }).certificate).checkIP("10.0.0.2"));
  const placed = await answerTo("place");
  assert.equal(placed.kind, "place");
  assert.match(
    (placed as { readonly members: readonly string[] }).members[1]!,
    /"id":5,.*10\.0\.0\.2.*"isLearner":true/,
  );
  assert.deepEqual(await answerTo("vote", { known: [NEW] }), { kind: "vote" });
  // A repeated request gets the same response.
  assert.equal((await answerTo("place", { known: [NEW], add: () => assert.fail("it is a member") })).kind, "place");
  assert.deepEqual(await answerTo("vote", { known: [{ ...NEW, isLearner: false }] }), { kind: "vote" });
});

test("a foreign, expired or used join token admits no member", async () => {
  const foreign = encodeJoinToken(invitation, Buffer.alloc(32));
  const ended = encodeJoinToken({ ...invitation, untilMs: NOW_MS - 1000 }, authority.joinTokenSecret);
  for (const wants of ["certificate", "place", "vote"] as const) {
    assert.match(await refusal(wants, { asked: { code: foreign } }), /not by a member of this cluster, or was altered/);
    assert.match(await refusal(wants, { asked: { code: "" } }), /not by a member of this cluster/);
    assert.match(await refusal(wants, { asked: { code: ended } }), /join token expired at 2026-05-31T23:59:59/);
    assert.match(await refusal(wants, { isRemoved: () => true }), /has been removed or replaced since/);
    const elsewhere = { ...NEW, peerUrls: ["https://10.0.0.3:2380"] };
    assert.match(await refusal(wants, { known: [elsewhere] }), /was used by the member at https:\/\/10\.0\.0\.3:2380/);
  }
  // A member that is still catching up may continue with an expired token.
  assert.deepEqual(await answerTo("vote", { known: [NEW], asked: { code: ended } }), { kind: "vote" });
});

test("a member that has lost its data is told how to rejoin, and gets no second certificate", async () => {
  const ran = { ...NEW, clientUrls: ["https://10.0.0.2:2379"] };
  assert.match(
    await refusal("certificate", { known: [ran] }),
    /has run and lost its data: run "quorate cluster invite"/,
  );
});

test("no member is added that the cluster cannot reach, or that already exists", async () => {
  const reached: MembersOutcome = { kind: "unreachable", message: "connect ETIMEDOUT" };
  const add = (): void => assert.fail("it was not reached");
  assert.equal(
    await refusal("place", { reached, add }),
    `the cluster cannot reach this machine at ${URL}: connect ETIMEDOUT`,
  );
  const known = [{ ...NEW, id: 9n, clientUrls: ["https://10.0.0.2:2379"] }];
  const changeMembership = (): void => assert.fail("it runs");
  assert.match(
    JSON.stringify(await answerTo("certificate", { known, isConnected: () => true })),
    /still runs: stop it/,
  );
  const running: MembersOutcome = { kind: "answered", clusterId: 7n, members: known };
  assert.match(
    await refusal("place", { known, reached: running, add, changeMembership }),
    /already has a running member/,
  );
});

test("a joining member replaces the member that had its address, or that its join token names", async () => {
  const changes: unknown[] = [];
  const changeMembership: JoinHost["changeMembership"] = (change, done) => {
    changes.push(change);
    done({ kind: "done" });
  };
  const lost = { ...NEW, id: 9n, clientUrls: ["https://10.0.0.2:2379"] };
  const members = (): Member[] => [FIRST, changes.length === 0 ? lost : NEW];
  assert.equal((await answerTo("place", { members, changeMembership })).kind, "place");
  const replacing = encodeJoinToken({ ...invitation, replaces: 0xbn }, authority.joinTokenSecret);
  assert.deepEqual(await answerTo("vote", { known: [NEW], asked: { code: replacing }, changeMembership }), {
    kind: "vote",
  });
  assert.deepEqual(changes, [
    { toAdd: [], toRemove: ["9"] },
    { toAdd: [URL], toRemove: ["b"] },
  ]);
});

test("a machine whose clock is off gets no certificate", async () => {
  assert.match(await refusal("certificate", { asked: { nowMs: NOW_MS + 3_600_000 } }), /clock is 60 minutes off/);
  assert.equal((await answerTo("certificate", { asked: { nowMs: NOW_MS - 60_000 } })).kind, "certificate");
});

test("of two machines that use one join token concurrently, one is rejected", async () => {
  const elsewhere = { ...NEW, peerUrls: ["https://10.0.0.3:2380"] };
  const known: Member[] = [];
  const members = (): readonly Member[] => known;
  const add: JoinHost["add"] = (_member, done) => {
    known.push(elsewhere);
    done("MemberExists");
  };
  assert.match(await refusal("place", { members, add }), /was used by the member at https:\/\/10\.0\.0\.3:2380/);
});

test("a member that cannot handle a request redirects it, or asks for a retry", async () => {
  const behind: JoinHost["changeMembership"] = (_change, done) => done({ kind: "not yet", why: "wait" });
  assert.deepEqual(await answerTo("vote", { known: [NEW], changeMembership: behind }), { kind: "later", why: "wait" });
  const changeMembership: JoinHost["changeMembership"] = (_change, done) => done({ kind: "not leader" });
  assert.deepEqual(await answerTo("vote", { known: [NEW], changeMembership }), {
    kind: "elsewhere",
    peers: ["10.0.0.1:2380"],
  });
  assert.equal((await answerTo("vote", { known: [NEW], changeMembership, leader: () => 0n })).kind, "later");
  assert.equal((await answerTo("place", { add: (_member, done) => done("TooManyLearners") })).kind, "later");
  const unhealthy = await answerTo("place", { add: (_member, done) => done("UnhealthyCluster") });
  assert.match((unhealthy as { readonly why: string }).why, /permanently lost, "quorate cluster rescue"/);
});

test("an observer token admits no member", async () => {
  const forObservers = authority.inviteObservers(FIRST.peerUrls, invitation.untilMs);
  for (const wants of ["certificate", "place", "vote"] as const) {
    assert.match(await refusal(wants, { asked: { code: forObservers } }), /is for observers: add --observer/);
  }
});

test("a revoked join token stops every step up to the promotion, and no step runs before the registry is synced", async () => {
  const registry = { checkToken: () => "revoked" };
  for (const wants of ["certificate", "place", "vote"] as const) {
    assert.equal(await refusal(wants, { registry, known: wants === "vote" ? [NEW] : [] }), "revoked");
    assert.equal((await answerTo(wants, { registry: { unsyncedReason: () => "not synced" } })).kind, "later");
  }
  assert.equal((await answerTo("vote", { registry, known: [{ ...NEW, isLearner: false }] })).kind, "vote");
  assert.match(await refusal("certificate", { registry: { admitIssued: () => "revoked" } }), /gets a new key/);
});

test("a member that cannot read the CA key asks a joining member to try again", async (t) => {
  t.mock.getter(authority, "joinTokenSecret", () => {
    throw new Error("EACCES: permission denied");
  });
  for (const wants of ["certificate", "observer"]) assert.equal((await answerTo(wants as never)).kind, "later");
});

test("with a witness, a voter's machine gets a new certificate only once another member leads", async () => {
  const known = [{ ...NEW, id: 9n, isLearner: false }];
  const under = async (leader: bigint): Promise<string> =>
    (await answerTo("certificate", { known, hasWitness: () => true, leader: () => leader })).kind;
  assert.deepEqual([await under(0n), await under(9n), await under(FIRST.id)], ["later", "later", "certificate"]);
});
