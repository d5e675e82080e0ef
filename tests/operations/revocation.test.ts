/** A revocation reaches every member and observer, and outlasts their restarts, a rescue and the restore of a backup. */
import assert from "node:assert/strict";
import { createPrivateKey, createPublicKey, generateKeyPairSync } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { json, text } from "node:stream/consumers";
import { after, before, describe, it, type TestContext } from "node:test";
import { inviteObservers } from "../../packages/host/src/pki/local-ca.ts";
import { signatureOf } from "../../packages/server/src/join/observer-certificate-request.ts";
import { withoutNamespaces } from "../harness/network.ts";
import { until } from "../harness/processes.ts";
import { clientOf, type Identity, isOnRecord, post, requestOver, revoke, verdictAt } from "./certificate-probe.ts";
import { formCluster, type Machine, Machines, READY } from "./simulated-machines.ts";

const REVOKED = /has been revoked$/;

describe("revocation in a cluster of three voters and an observer", {
  skip: withoutNamespaces(),
  timeout: 480_000,
}, () => {
  let machines: Machines;
  let a: Machine, b: Machine, c: Machine, observer: Machine;
  let kept: Identity, first: Identity, second: Identity, third: Identity;
  let observerToken: string;

  const scenario = (name: string, scene: (t: TestContext) => Promise<void>): void =>
    void it(name, (t) => machines.during(() => scene(t)));
  const fileOf = ({ dataDirectory }: Machine, name: string): string => join(dataDirectory, "authority", name);
  const call = async ({ address }: Machine, path: string, body: object): Promise<Record<string, unknown>> =>
    (await json(await post(`https://${address}:2379/v3/${path}`, body, kept))) as Record<string, unknown>;
  const hashesOf = async (machine: Machine): Promise<unknown[]> => {
    await until("a linearizable read succeeds", async () => (await call(machine, "kv/range", { key: "a2V5" })).kvs);
    const { hash, hash_revision } = await call(machine, "maintenance/hashkv", {});
    assert.ok(hash !== undefined);
    return [hash, hash_revision];
  };
  const assertRejects = async (machine: Machine, ...identities: Identity[]): Promise<void> => {
    for (const identity of identities) assert.match(await verdictAt(machine, identity), REVOKED);
    assert.equal(await verdictAt(machine, kept), "admitted");
  };

  before(async () => {
    machines = new Machines();
    [a, b, c, observer] = [await machines.add(), await machines.add(), await machines.add(), await machines.add()];
    await machines.during(async () => {
      await formCluster([a, b, c]);
      observerToken = a.token(inviteObservers);
      await observer.serve(["--join", observerToken, "--observer", "--name=edge"]).untilLogged(READY);
      [kept, first, second, third] = [
        clientOf(a, "kept"),
        clientOf(b, "first"),
        clientOf(a, "second"),
        clientOf(a, "third"),
      ];
      assert.ok((await call(a, "kv/put", { key: "a2V5" })).header);
      await until("all credentials are on record everywhere", () =>
        [a, b].every((each) => ["first", "edge"].every((name) => isOnRecord(each, name))),
      );
      await a.run(`ctl snapshot save ${join(b.directory, "older.db")}`);
    });
  });
  after(() => machines.dispose());

  scenario("closes a client's watches on every member and observer, and changes no key", async (t) => {
    const all = [a, b, c, observer];
    const hashes = await hashesOf(a);
    const closings = [];
    for (const { address } of all) {
      const watch = await post(`https://${address}:2379/v3/watch`, { create_request: { key: "a2V5" } }, first);
      assert.equal(watch.statusCode, 200);
      closings.push(new Promise<number>((resolve) => watch.resume().once("close", () => resolve(Date.now()))));
    }
    await a.run("cluster revoke first");
    const closedAtMs = await Promise.all(closings);
    t.diagnostic(`the last watch was closed ${Math.max(...closedAtMs) - closedAtMs[0]!} ms after the revoking voter's`);
    for (const machine of all) {
      await assertRejects(machine, first);
      assert.deepEqual(await hashesOf(machine), hashes);
    }
    assert.equal(await verdictAt(observer, clientOf(a, "first")), "admitted");
  });

  scenario("applies to a resumed session of TLS 1.2 and 1.3, on a member and on an observer", async () => {
    const identity = clientOf(a, "resuming");
    const resumptions = [];
    for (const machine of [b, observer]) {
      for (const version of ["TLSv1.2", "TLSv1.3"] as const) {
        // A reload of the certificate files between the two connections invalidates the ticket.
        const session = await until(`a session of ${version} is resumed`, async () => {
          const { session } = await requestOver(version, machine, identity);
          const { isResumed, said } = await requestOver(version, machine, identity, session);
          return isResumed && said.includes("etcdserver") ? session : null;
        });
        resumptions.push(() => requestOver(version, machine, identity, session));
      }
    }
    assert.deepEqual(await revoke(a, "resuming"), []);
    for (const resume of resumptions) assert.match((await resume()).said, /certificate refused: .*has been revoked/);
  });

  scenario(
    "holds from the first connection on an observer that was down, and on a member whose file rotted",
    async () => {
      await Promise.all([c.kill(), observer.kill()]);
      assert.deepEqual(await revoke(a, "second"), [c.address, "edge"]);
      writeFileSync(fileOf(c, "registry"), readFileSync(fileOf(c, "registry"), "latin1").replace("first", "fIrst"));
      await Promise.all([c, observer].map((machine) => assertRejects(machine.serve(), second, first)));
      await c.untilLogged(/fetched the lost certificate registry/);
    },
  );

  scenario("shuts an observer out of both ports and of renewal, and its token out of joining", async () => {
    const identity = observer.certificates.tls as Identity;
    // A voter waits only briefly for a restarted member to which it has not reconnected. This revocation exists
    // already, so the request only collects the confirmations.
    for (const each of [a, b]) await until("all confirm", async () => (await revoke(each, "second")).length === 0);
    assert.deepEqual(await revoke(b, "edge"), []);
    assert.match(await observer.untilExited(), /the observer's certificate has been revoked: to run an observer here/);
    await assertRejects(a, identity);
    assert.match(await text(await post(`https://${c.address}:2380/members/observe`, {}, identity)), /has been revoked/);
    const hosts = ["10.9.9.9"];
    const askToJoin = async (proof: object): Promise<string> => {
      const request = { wants: "observer", hosts, nowMs: Date.now(), proof };
      return text(await post(`https://${a.address}:2380/join`, request, { ca: identity.ca }));
    };
    const signature = signatureOf(hosts, createPrivateKey(identity.key));
    assert.match(await askToJoin({ certificate: identity.cert, signature }), /certificate has been revoked/);
    const spki = { type: "spki", format: "pem" } as const;
    const oldKey = createPublicKey(identity.key).export(spki);
    assert.match(await askToJoin({ code: observerToken, publicKey: oldKey }), /certificate has been revoked/);
    assert.deepEqual(await revoke(a, observerToken), []);
    const publicKey = generateKeyPairSync("ec", { namedCurve: "P-256" }).publicKey.export(spki);
    assert.match(await askToJoin({ code: observerToken, publicKey }), /the join token has been revoked/);
  });

  scenario("survives a rescue on a member that missed it, if another member's directory is read", async () => {
    await b.kill();
    assert.deepEqual(await revoke(a, "third"), [b.address]);
    await Promise.all([a.kill(), c.kill()]);
    assert.doesNotMatch(await b.run(`cluster rescue ${c.dataDirectory} --yes`), /revocation/);
    await assertRejects(b.serve(), third, second, first);
  });

  scenario("survives the restore of a backup from before it", async () => {
    await b.run("cluster restore older.db --yes");
    await assertRejects(b, first, second, third);
  });

  scenario("is not forgotten by a sole member that loses its registry, which `cluster status` reports", async (t) => {
    const load = machines.load([b], { tls: kept });
    await load.untilWritten();
    await b.kill();
    const intact = readFileSync(fileOf(b, "registry"));
    writeFileSync(fileOf(b, "registry"), "corrupt");
    await b.serve().untilLogged(READY);
    const countBefore = load.acknowledged.length;
    const said = await b.run("cluster status", 2);
    assert.match(said, /DOWN: Clients cannot write.*\nDegraded: .* refuses every client certificate, because its/s);
    await assert.rejects(load.store.put("key", "", { timeout: "2s" }));
    assert.equal(load.acknowledged.length, countBefore);

    await b.kill();
    writeFileSync(fileOf(b, "registry"), intact);
    await assertRejects(b.serve(), first, second, third);
    await machines.verifyLoad(t, load);
  });
});
