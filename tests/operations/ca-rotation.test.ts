/**
 * Under load and with a member down, a client is revoked and the CA is rotated, and no other request fails. Afterwards
 * the old CA key is worthless.
 */
import assert from "node:assert/strict";
import { createPublicKey } from "node:crypto";
import { copyFileSync, cpSync, existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { connect, type Store } from "@quorate/client";
import { BuiltInCa } from "../../packages/host/src/pki/built-in-ca.ts";
import { crossSigned, newCa, newKeys, pemOf } from "../../packages/host/src/pki/ca-certificates.ts";
import { MachineClock } from "../../packages/host/src/system/clock.ts";
import { linesOf } from "../audit-log/lines.ts";
import { withoutNamespaces } from "../harness/network.ts";
import { RunningCommand, sleep, until } from "../harness/processes.ts";
import { pathOf, without } from "../harness/programs.ts";
import { expectExit, type Machine, Machines, READY, VOTES } from "./simulated-machines.ts";

const [CLIENT_PORT, PEER_PORT] = [2379, 2380];
const clock = new MachineClock();

/** Writes and reads without pause or retry of its own, and keeps every error. */
class Load {
  readonly errors: unknown[] = [];
  readonly store: Store;
  count = 0;
  readonly #done: Promise<void>;
  #isStopped = false;

  constructor(file: string, machines: readonly Machine[]) {
    this.store = connect(machines.map(({ address }) => `${address}:${CLIENT_PORT}`).join(), { file, timeout: "60s" });
    this.#done = this.#run();
  }

  async #run(): Promise<void> {
    for (; !this.#isStopped; await sleep(50)) {
      const written = this.store.put("load", String(this.count)).then(() => this.store.get("load"));
      await written.then(() => this.count++).catch((error: unknown) => this.errors.push(error));
    }
  }

  async untilProgress(): Promise<void> {
    const goal = this.count + 2;
    await until("requests succeed", () => this.count >= goal || this.errors.length > 0);
    assert.deepEqual(this.errors, []);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await this.#done;
    await this.store.close();
  }
}

/** Resolves with the status of a GET over a new connection, or with 0 if the connection is refused. */
function statusOf({ address }: Machine, port: number, path: string, pem: string): Promise<number> {
  const options = { host: address, port, path, key: pem, cert: pem, rejectUnauthorized: false, agent: false };
  return new Promise((resolve) => {
    const sent = request(options, (response) => resolve(response.resume().statusCode!));
    sent.on("error", () => resolve(0)).end();
  });
}

describe("a rotation of the built-in CA", { skip: withoutNamespaces(), timeout: 300_000 }, () => {
  let machines: Machines;
  let load: Load;
  /** Two running voters, one that is down during the rotation, and an observer that is down too. */
  let a: Machine, b: Machine, sleeper: Machine, observer: Machine;
  /** A copy of a voter's CA files from before the rotation. */
  let oldCa: BuiltInCa;
  let oldToken: string;
  const file = (name: string): string => join(a.directory, name);
  const caOf = ({ dataDirectory }: Machine): BuiltInCa => new BuiltInCa(join(dataDirectory, "authority"));
  const isReissued = (machine: Machine): boolean => caOf(machine).ownSigner() === caOf(a).fingerprint.toString("hex");
  const clientStatus = (machine: Machine, name: string): Promise<number> =>
    statusOf(machine, CLIENT_PORT, "/kv/load", readFileSync(file(name), "latin1"));
  const scene = (name: string, play: () => Promise<void>, skip: string | false = false): unknown =>
    it(name, { skip }, () => machines.during(play));

  /** Returns a key and a certificate of each kind, as an attacker with the key of `ca` can issue them for a voter's host. */
  const issuedBy = (ca: BuiltInCa, chain = ""): Record<"member" | "observer" | "client", string> => {
    const { privateKey } = newKeys();
    const publicKey = createPublicKey(privateKey);
    const leafOf = (pem: string): string => pem.slice(0, pem.lastIndexOf("-----BEGIN CERTIFICATE")) + chain;
    return {
      member: pemOf(privateKey) + leafOf(ca.certify(publicKey, b.address, clock)),
      observer: pemOf(privateKey) + leafOf(ca.certifyObserver(publicKey, [observer.address], clock)),
      client: leafOf(ca.identify("root", 3_600_000, clock)),
    };
  };

  before(async () => {
    machines = new Machines();
    [a, b, sleeper, observer] = [
      await machines.add(),
      await machines.add(),
      await machines.add(),
      await machines.add(),
    ];
    // The leader never stops here, and an election that a stalled machine causes would fail the write in flight.
    for (const each of [a, b, sleeper, observer]) each.settings = { ...each.settings, ETCD_ELECTION_TIMEOUT: "10000" };
    await machines.during(async () => {
      await a.serve(["--address", a.address, "--audit-log", file("audit.log")]).untilLogged(READY);
      for (const each of [b, sleeper])
        await each.serve(["--address", each.address, "--join", a.token()]).untilLogged(VOTES);
      oldToken = a.token();
      await observer.serve(["--address", observer.address, "--observer", "--join", oldToken]).untilLogged(READY);
      for (const name of ["app", "stolen"]) await a.run(`cluster client ${name}`);
      copyFileSync(file("app.pem"), file("old.pem"));
      cpSync(caOf(a).directory, file("old-ca"), { recursive: true });
      oldCa = new BuiltInCa(file("old-ca"));
      const keysFile = join(caOf(a).directory, "member-keys");
      await until(
        "a has seen the others' keys",
        () => existsSync(keysFile) && readFileSync(keysFile, "utf8").split("\n").length > 2,
      );
      await Promise.all([sleeper.kill(), observer.kill()]);
      load = new Load(file("app.pem"), [a, b]);
      await load.untilProgress();
    });
  });
  after(async () => {
    await load?.stop();
    await machines.dispose();
  });

  scene("revokes a client and rotates the CA with a member down, and no other request fails", async () => {
    await a.run("cluster revoke stolen --yes");
    const output = await a.run("cluster certificates --rotate-ca --yes");
    assert.match(output, new RegExp(`observer +\\S+ +${observer.address} +key `));
    assert.match(output, new RegExp(`The CA is rotated.*\\nMembers that .*: ${sleeper.address}\\nObservers that `));
    assert.match(output, /Clients that still use the old CA:\n {2}app +connected .* from \S+\n(?! {2}stolen)/);
    await load.untilProgress();
    for (const each of [a, b]) {
      assert.ok(isReissued(each) && !caOf(each).fingerprint.equals(oldCa.fingerprint));
      assert.equal(caOf(each).keyOf(oldCa.fingerprint.toString("hex")), null);
      assert.deepEqual([await clientStatus(each, "old.pem"), await clientStatus(each, "stolen.pem")], [200, 403]);
      // The old key makes no member, even before the old clients are dropped.
      assert.notEqual(await statusOf(each, PEER_PORT, "/members/authority", issuedBy(oldCa).member), 200);
    }
    const status = await a.run("cluster status", 1);
    assert.match(status, /rotation of the CA is unfinished on (.|\n)*certificates --drop-old-clients/);
    const logged = () => linesOf(file("audit.log")).filter(({ method }) => method === "POST /admin/rotate-ca");
    await until("the rotation is in the audit log", () => logged().length >= 3);
    assert.deepEqual(
      logged()
        .slice(0, 3)
        .map((line) => [line.action, line.ca, typeof line.local_user, line.outcome]),
      [
        ["plan", undefined, "string", "ok"],
        ["begin", undefined, "string", "ok"],
        ["finish", caOf(a).fingerprint.toString("hex"), "string", "ok"],
      ],
    );
  });

  scene(
    "keeps serving etcd's etcdctl and curl with old client files",
    async () => {
      const [old, endpoint] = [file("old.pem"), `https://${b.address}:${CLIENT_PORT}`];
      const flags = ["--cacert", join(oldCa.directory, "authority.pem"), "--cert", old, "--key", old];
      const etcdctl = new RunningCommand(pathOf("etcdctl"), [...flags, "--endpoints", endpoint, "put", "go", "works"]);
      assert.equal(await expectExit(etcdctl), "OK\n");
      const curl = new RunningCommand(pathOf("curl"), [...flags, "-sSf", "--noproxy", "*", `${endpoint}/kv/go`]);
      assert.equal(await expectExit(curl), "works");
    },
    without("etcdctl", "curl"),
  );

  scene("moves a client file to the new CA, and drops the old clients only when told to", async () => {
    assert.doesNotMatch(await a.run("cluster certificates --renew app.pem --yes"), /Warning/);
    const oldLoad = load;
    load = new Load(file("app.pem"), [a, b]);
    await oldLoad.stop();
    assert.deepEqual(oldLoad.errors, []);
    assert.match(await b.run("cluster certificates --drop-old-clients --yes"), /The old clients are dropped/);
    await load.untilProgress();
    for (const each of [a, b]) assert.equal(await clientStatus(each, "old.pem"), 403);
  });

  scene("lets the member and the observer that were down come back, with their original join tokens", async () => {
    await Promise.all([sleeper, observer].map((each) => each.serve().untilLogged(READY)));
    for (const each of [sleeper, observer]) {
      assert.deepEqual([await clientStatus(each, "old.pem"), await clientStatus(each, "app.pem")], [403, 200]);
      await until(`${each.address} has a new certificate`, () => isReissued(each));
    }
    assert.equal(caOf(sleeper).keyPem, caOf(a).keyPem);
    await load.untilProgress();
  });

  scene("gives certificates of the old CA key nothing on any port", async () => {
    const intermediate = new BuiltInCa(observer.directory);
    const { key: keyPem, ...other } = newCa(clock);
    writeFileSync(join(intermediate.directory, "authority.pem"), other.certificate);
    writeFileSync(join(intermediate.directory, "authority.key"), keyPem);
    const chain = crossSigned(other, oldCa.signer(), clock);
    const genuine = issuedBy(caOf(a), "").client;
    assert.equal(await statusOf(b, CLIENT_PORT, "/kv/load", genuine), 200);
    for (const pem of [issuedBy(oldCa), issuedBy(intermediate, chain)].flatMap(Object.values)) {
      for (const each of [a, b, sleeper, observer]) {
        assert.equal(await statusOf(each, CLIENT_PORT, "/kv/load", pem), 403);
        if (each !== observer) assert.ok([0, 403].includes(await statusOf(each, PEER_PORT, "/members", pem)));
      }
    }
    const late = await machines.add();
    const log = await late.serve(["--address", late.address, "--join", oldToken]).untilExited();
    assert.match(log, /the join token was revoked by a rotation of the CA/);
  });

  scene("recommends a rotation for a voter that is removed while down, until the CA is rotated again", async () => {
    await load.stop();
    assert.deepEqual(load.errors, []);
    await sleeper.kill();
    const output = await a.run(`cluster remove ${sleeper.address} --yes`);
    assert.match(output, new RegExp(`removed voter ${sleeper.address} has not confirmed the deletion of the CA key`));
    const [command] = /cluster certificates --rotate-ca/.exec(output)!;
    const removedOf = async (): Promise<unknown> => {
      const pem = pemOf(caOf(b).memberKey()) + readFileSync(join(caOf(b).directory, "member.pem"), "latin1");
      return (await reportOf(b, pem)).ca.removedKeyHolders;
    };
    await until("b reports the key's holder", async () => String(await removedOf()) === sleeper.address);
    await a.run(`${command} --yes`);
    assert.deepEqual(await removedOf(), []);
    await until("the running observer has a new certificate", () => isReissued(observer));
    const removed =
      pemOf(caOf(sleeper).memberKey()) + readFileSync(join(caOf(sleeper).directory, "member.pem"), "latin1");
    assert.ok([0, 403].includes(await statusOf(a, PEER_PORT, "/members", removed)));
    // A voter that runs when it is removed confirms the deletion.
    const removal = await b.run(`cluster remove ${b.address} --yes`);
    assert.doesNotMatch(removal, /CA key|full access/);
    assert.doesNotMatch(await b.untilExited(), /cannot use a changed TLS file/);
    const files = readdirSync(b.dataDirectory, { recursive: true, withFileTypes: true }).filter((each) =>
      each.isFile(),
    );
    const withKeys = files.filter(({ parentPath, name }) =>
      readFileSync(join(parentPath, name)).includes("PRIVATE KEY"),
    );
    assert.deepEqual(withKeys, []);
  });

  scene("refuses a recovery on the directory of a removed voter while a member of its cluster runs", async () => {
    const refusal = new RegExp(`has deleted its keys, and ${a.address} at \\S+ runs: run this command on that machine`);
    assert.match(await b.run(`cluster restore ${b.dataDirectory} --address ${b.address} --yes`, 1), refusal);
    const files = ["--cacert authority.pem", "--cert member.pem", "--key member.key"];
    const flags = files.map((each) => each.replace(" ", ` ${caOf(a).directory}/`)).join(" ");
    assert.match(await b.run(`cluster rescue ${flags} --yes`, 1), refusal);
  });

  scene("tells a removed voter that has deleted its keys how to rejoin, and admits it with a new token", async () => {
    // The command line has the used join token, so the member generates a key with which it tries to rejoin.
    assert.match(
      await b.serve().untilExited(),
      /has deleted its keys; to let it in again, run \\"quorate cluster invite/,
    );
    assert.equal((await b.member.ended()).code, 0);
    await (await b.serveWithPrintedCommand(a.type("cluster", "invite"))).untilLogged(VOTES);
  });
});

function reportOf({ address }: Machine, pem: string): Promise<{ ca: { removedKeyHolders: string[] } }> {
  const options = { host: address, port: PEER_PORT, path: "/members/report", rejectUnauthorized: false, agent: false };
  return new Promise((resolve, reject) => {
    const sent = request({ ...options, key: pem, cert: pem }, async (response) => {
      resolve(JSON.parse(Buffer.concat(await response.toArray()).toString()));
    });
    sent.on("error", reject).end();
  });
}
