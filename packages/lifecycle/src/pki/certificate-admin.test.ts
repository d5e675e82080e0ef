/** Tests what each name revokes (revocation-targets.ts) and the listing (credential-listing.ts), through their caller. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { CertificateRevokeRequest } from "@quorate/api/messages";
import { encodeJoinToken, isGenuine, tokenIdOf } from "../join/join-token.ts";
import { CertificateAdmin } from "./certificate-admin.ts";
import type { ListedMember } from "./credential-listing.ts";
import { type Issued, Registry } from "./registry.ts";
import { planRevocation, RegistryRefusal } from "./revocation.ts";

const NOW_MS = 1_800_000_000_000;
const SECRET = Buffer.from("secret");
const id = (digit: string): string => digit.repeat(32);

function record(kind: Issued["kind"], digit: string, more: Partial<Issued> = {}): Issued {
  const times = { expiresAtMs: NOW_MS + 1000, recordedAtMs: NOW_MS - 1 };
  return { kind, id: id(digit), key: id(digit), name: "", ca: id("c"), ...times, ...more };
}

function tokenFor(memberId: bigint, secret: Buffer = SECRET): string {
  const peers = ["10.0.0.1:2380", "10.0.0.2:2380"];
  return encodeJoinToken(
    { memberId, replaces: 0n, untilMs: NOW_MS + 1000, authority: Buffer.alloc(16), peers },
    secret,
  );
}

const MEMBERS: readonly ListedMember[] = [
  { id: "a1", name: "m1", hosts: ["10.0.0.1"], key: id("a") },
  { id: "b1", name: "m2", hosts: ["10.0.0.2"], key: null },
];
const APP = record("client", "1", { name: "app" });
const EDGE = record("observer", "2", { name: "edge", hosts: ["10.0.0.7", "lb.example", "127.0.0.1"] });

/** A voter of a cluster of {@link MEMBERS}, from which the member d1 was removed. */
function voterWith(...issued: Issued[]) {
  const state = { registry: Registry.EMPTY.with({ issued }), hasMajority: true, role: "voter" as "voter" | "observer" };
  let idCount = 0;
  const admin = new CertificateAdmin({
    service: {
      refresh: async () => {
        if (!state.hasMajority) throw new RegistryRefusal("most voters do not respond");
      },
      revoke: async (targets, by) => {
        const plan = planRevocation(state.registry, targets, {
          by,
          nowMs: NOW_MS,
          cas: [],
          newId: () => `${++idCount}`,
        });
        state.registry = plan.registry;
        return { revocations: plan.revocations, hasQuorum: true, holders: [] };
      },
    },
    role: () => state.role,
    view: () => ({ registry: state.registry, members: MEMBERS, isRemoved: (each) => each === "d1", nowMs: NOW_MS }),
    inspectCertificate: (pem) => (pem.startsWith("{") ? (JSON.parse(pem) as Issued) : null),
    isGenuineToken: (code) => isGenuine(code, SECRET),
    reservedNames: ["quorate-member"],
  });
  const ask = (name: string, more: Partial<CertificateRevokeRequest> = {}) =>
    admin.revoke({ name, kind: "", certificate: "", dryRun: false, ...more }, "alice");
  return {
    admin,
    state,
    ask,
    /** Resolves with what a dry run would revoke. */
    targets: async (name: string, kind = "") =>
      (await ask(name, { kind, dryRun: true })).revocations.map(({ kind, value }) => `${kind} ${value}`),
    /** Asserts that the request is refused with one line, and that nothing changes. */
    refuses: async (name: string, message: RegExp, more: Partial<CertificateRevokeRequest> = {}) => {
      const before = state.registry;
      await assert.rejects(ask(name, more), (error: Error) => {
        assert.ok(error instanceof RegistryRefusal);
        assert.match(error.message, message);
        assert.doesNotMatch(error.message, /\p{Cc}/u);
        return true;
      });
      assert.equal(state.registry, before);
    },
    states: async () => (await admin.list({ certificates: [] })).credentials.map((each) => each.state),
  };
}

test("a user's deletion revokes its name, on record or not, and never a name that no client has", async () => {
  const voter = voterWith(APP, record("member", "a", { name: "m1" }), EDGE);
  for (const name of ["app", "unrecorded", "m1", "edge", "quorate-member", "with space", ""])
    await voter.admin.revokeUser(name, "alice");
  const revoked = voter.state.registry.revocations.map(({ kind, value }) => `${kind} ${value}`);
  assert.deepEqual(revoked.sort(), ["name app", "name edge", "name m1", "name unrecorded"]);
  assert.equal((await voter.states()).filter((state) => state === "revoked").length, 1);
});

test("a user's deletion is refused without a majority, and on an observer", async () => {
  const voter = voterWith(APP);
  voter.state.hasMajority = false;
  await assert.rejects(voter.admin.revokeUser("app", "alice"), /most voters do not respond/);
  voter.state.role = "observer";
  await assert.rejects(voter.admin.revokeUser("app", "alice"), /only voters can do that/);
  assert.deepEqual(voter.state.registry.revocations, []);
});

test("a client's name revokes all its certificates with one entry, and a dry run revokes nothing", async () => {
  const voter = voterWith(APP, record("client", "3", { name: "app" }), record("client", "4", { name: "other" }));
  assert.deepEqual(await voter.targets("app"), ["name app"]);
  assert.deepEqual(await voter.states(), ["valid", "valid", "valid"]);
  assert.equal((await voter.ask("app")).covered.length, 2);
  assert.deepEqual(await voter.states(), ["revoked", "revoked", "valid"]);
});

test("a repeated revocation succeeds, says that it was already revoked, and is listed once", async () => {
  const voter = voterWith(APP, EDGE);
  for (const name of ["app", "edge"]) {
    await voter.ask(name);
    assert.partialDeepStrictEqual((await voter.ask(name)).covered, [{ state: "revoked", revokedBy: "alice" }]);
  }
  assert.equal((await voter.admin.list({ certificates: [] })).revocations.length, 2);
});

test("a serial number revokes one certificate, however it is spelled, and names the client's other ones", async () => {
  const voter = voterWith(record("client", "e", { name: "app" }), APP);
  for (const name of [id("e"), "eeeeeeee", "EE:EE:EE:EE:EE", `serial=${id("E")}`])
    assert.deepEqual(await voter.targets(name), [`serial ${id("e")}`]);
  await voter.refuses("eeeeeee", /is not among/);
  assert.partialDeepStrictEqual((await voter.ask(id("e"))).related, [{ id: APP.id }]);
});

test("a certificate that is not on record is revoked by its serial number, unless another CA has issued it", async () => {
  const voter = voterWith();
  const certificate = JSON.stringify(APP);
  await voter.refuses("", /not issued by this cluster's CA/, { certificate: "foreign" });
  assert.partialDeepStrictEqual((await voter.ask("", { certificate })).covered, [{ name: "app" }]);
  const { lookedUp } = await voter.admin.list({ certificates: [certificate, "foreign"] });
  assert.partialDeepStrictEqual(lookedUp, [{ state: "revoked" }, { state: "" }]);
});

test("an unknown name is refused with the way to revoke what is not on record", async () => {
  const voter = voterWith(APP);
  await voter.refuses("ap\n\x1b[2J", /^"ap\\n\\x1b\[2J" is not among .* add --kind client$/);
  await voter.refuses("10.0.0.9", /add --kind observer$/);
  await voter.refuses("app", /no token "app" is on record/, { kind: "token" });
  await voter.refuses("a b", /no observer "a b" is on record/, { kind: "observer" });
  await voter.refuses("x".repeat(300), /1 to 253 characters/);
  await voter.refuses("app", /kind must be/, { kind: "user" });
  await voter.refuses("quorate-member", /all members or observers/, { kind: "client" });
  assert.deepEqual(await voter.targets("old", "client"), ["name old"]);
  assert.deepEqual(await voter.targets("[2001:DB8:0::1]:2379", "observer"), ["address 2001:db8::1"]);
  await voter.ask("old", { kind: "client" });
  assert.deepEqual(await voter.targets("old"), ["name old"]);
});

test("an observer is revoked by its key, and by its address too if that was named", async () => {
  const voter = voterWith({ ...EDGE, formerAddresses: ["10.0.0.6"] });
  for (const name of ["edge", "lb.example", "10.0.0.6"])
    assert.deepEqual(await voter.targets(name), [`key ${EDGE.id}`]);
  for (const name of ["10.0.0.7", "10.0.0.7:2379", "https://10.0.0.7:2379/"])
    assert.deepEqual(await voter.targets(name), [`key ${EDGE.id}`, "address 10.0.0.7"]);
  await voter.refuses("127.0.0.1", /is not among/);
});

test("an address means the observer that has it, not one that had it earlier", async () => {
  const moved = record("observer", "3", { hosts: ["10.0.0.8"], formerAddresses: ["10.0.0.7"] });
  assert.deepEqual(await voterWith(EDGE, moved).targets("10.0.0.7"), [`key ${EDGE.id}`, "address 10.0.0.7"]);
});

test("with its kind, an address is revoked even if an observer elsewhere has it as a name or a further host", async () => {
  for (const claim of [{ name: "10.0.0.9" }, { hosts: ["10.0.0.7", "10.0.0.9"] }]) {
    const targets = await voterWith({ ...EDGE, ...claim }).targets("10.0.0.9", "observer");
    assert.deepEqual(targets, [`key ${EDGE.id}`, "address 10.0.0.9"]);
  }
});

test("an ambiguous name is refused with a list of its matches, and a kind or an ID selects one", async () => {
  const voter = voterWith(APP, { ...EDGE, name: "app" }, record("observer", "3", { name: "app", hosts: ["\n"] }));
  await voter.refuses(
    "app",
    /can mean a client, or the observer at "\\n" with the ID 3{32}, or .*--kind client or --kind observer$/,
  );
  assert.deepEqual(await voter.targets("app", "client"), ["name app"]);
  assert.deepEqual(await voter.targets("app", "observer"), [`key ${id("3")}`, `key ${EDGE.id}`]);
  await voter.ask("33333333");
  await voter.ask("22222222");
  assert.deepEqual(await voter.targets("app"), ["name app"]);
});

test("a revoked observer's token is pointed out while it is valid, and a revoked token's observers too", async () => {
  const token = record("observerToken", "5");
  const joined = { ...EDGE, token: token.id };
  assert.partialDeepStrictEqual((await voterWith(token, joined).ask("edge")).related, [{ id: token.id }]);
  assert.deepEqual((await voterWith({ ...token, expiresAtMs: NOW_MS }, joined).ask("edge")).related, []);
  assert.partialDeepStrictEqual((await voterWith(token, joined).ask(token.id)).related, [{ name: "edge" }]);
  assert.deepEqual(await voterWith(joined).targets("55555555"), [`token ${token.id}`]);
});

test("a join token is revoked by its text, however it was pasted, and no response holds it", async () => {
  const text = tokenFor(0xe1n);
  const voter = voterWith();
  const wrapped = `${text.slice(0, 40)}\r\n${text.slice(40)}`;
  for (const name of [text, wrapped, `within an hour:  quorate serve --join ${text} --observer\n`])
    assert.deepEqual(await voter.targets(name), [`token ${tokenIdOf(text)}`]);
  const responses = [await voter.ask(text), await voter.admin.list({ certificates: [] })];
  assert.ok(!JSON.stringify(responses).includes(text.slice(50, 70)));
});

test("a truncated join token, or another cluster's, is refused with an error that does not quote it", async () => {
  const voter = voterWith();
  const text = tokenFor(0xe1n);
  for (const name of [text.slice(0, 40), text.slice(0, -3), tokenFor(0xe1n, Buffer.from("other"))])
    await voter.refuses(name, /^the join token is not (complete|valid)(?!.*q1-)/);
});

test("revoking a member's token also revokes the key that it has had certified", async () => {
  const token = record("joinToken", "5", { memberId: "e1" });
  const voter = voterWith(token, record("member", "6", { token: token.id, hosts: ["10.0.0.9"] }));
  assert.deepEqual(await voter.targets(token.id), [`token ${token.id}`, `key ${id("6")}`]);
});

test("a used token is refused with what to do instead", async () => {
  const voter = voterWith();
  await voter.refuses(tokenFor(0xb1n), /the member "m2" has used it; .*"quorate cluster remove b1"/);
  await voter.refuses(tokenFor(0xd1n), /a member that was removed since has used it/);
});

test("a removed member is revoked by its name, address or ID, even where a current member has taken its address", async () => {
  const removed = record("member", "d", { name: "m4", memberId: "d1", hosts: ["10.0.0.4"] });
  for (const name of ["m4", "10.0.0.4", "d1", "dddddddd"])
    assert.deepEqual(await voterWith(removed).targets(name), [`key ${removed.id}`]);
  const replaced = voterWith({ ...removed, hosts: ["10.0.0.1"] });
  await replaced.refuses("10.0.0.1", /"m1" is a current member/);
  assert.deepEqual(await replaced.targets("10.0.0.1", "member"), [`key ${removed.id}`]);
});

test("no name, ID or certificate revokes a key that a current member has or may have", async () => {
  const own = record("member", "a", { hosts: ["10.0.0.1"] });
  const unknown = record("member", "b", { hosts: ["10.0.0.2"] });
  const impostor = record("observer", "b", { name: "edge", hosts: ["10.0.0.7"] });
  const voter = voterWith(own, unknown, impostor);
  for (const name of ["m1", "m2", "a1", "10.0.0.2", own.id]) await voter.refuses(name, /is a current member/);
  for (const each of [own, unknown, impostor])
    await voter.refuses("", /is a current member/, { certificate: JSON.stringify(each) });
  assert.deepEqual(await voter.targets("10.0.0.7", "observer"), ["address 10.0.0.7"]);
});

test("the listing gives each credential's state, and an expired observer can still renew", async () => {
  const expired = { expiresAtMs: NOW_MS };
  const voter = voterWith(
    { ...APP, ...expired },
    { ...EDGE, ...expired },
    record("joinToken", "5", { memberId: "a1" }),
    record("member", "d", { hosts: ["10.0.0.4"] }),
  );
  assert.deepEqual(await voter.states(), ["expired", "renewable", "used", "unlisted"]);
});

test("without a majority nothing is revoked, and the listing says that it may be stale", async () => {
  const voter = voterWith(APP);
  voter.state.hasMajority = false;
  await voter.refuses("app", /^nothing was revoked: most voters/);
  assert.equal((await voter.admin.list({ certificates: [] })).isCurrent, false);
});

test("an observer refuses to revoke", async () => {
  const voter = voterWith(APP);
  voter.state.role = "observer";
  await voter.refuses("app", /this is an observer, and only voters can/);
});
