/** A change of the CA meets a recovery or a lost voter, and the old members return while clients write. */
import assert from "node:assert/strict";
import { copyFileSync, mkdirSync, readFileSync, rmSync } from "node:fs";
import { request } from "node:https";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { CROSS_CERTIFICATES_MAX } from "../../packages/lifecycle/src/pki/ca-trust.ts";
import { BuiltInCa } from "../../packages/server/src/pki/built-in-ca.ts";
import { withoutNamespaces } from "../harness/network.ts";
import { NODE, until } from "../harness/processes.ts";
import { RELEASE_1_0_0, release } from "../upgrades/release-builder.ts";
import { type Machine, Machines, untilHealthy, type Writer } from "./simulated-machines.ts";

const READY = /ready to serve client requests/;

/** Runs a scenario on a cluster of three. The two `old` members are started with `server`, if that is given. */
function scenario(
  name: string,
  play: (t: TestContext, survivor: Machine, old: readonly [Machine, Machine], machines: Machines) => Promise<void>,
): void {
  test(name, { skip: withoutNamespaces() }, async (t) => {
    const machines = new Machines();
    t.after(() => machines.dispose());
    const [survivor, ...old] = [await machines.add(), await machines.add(), await machines.add()] as const;
    for (const each of [survivor, ...old]) each.settings = { ...each.settings, ETCD_ELECTION_TIMEOUT: "1000" };
    await machines.during(async () => {
      await survivor.serve(["--address", survivor.address]).untilLogged(READY);
      const ca = new BuiltInCa(join(survivor.dataDirectory, "authority"));
      for (const each of old) {
        const token = ca.invite([`https://${survivor.address}:2380`], Date.now() + 3_600_000);
        await each.serve(["--address", each.address, "--join", token]).untilLogged(/this member votes now/);
      }
      await survivor.run("cluster client app");
      await play(t, survivor, old, machines);
    });
  });
}

async function writerAt(machines: Machines, at: readonly Machine[], file: string): Promise<Writer> {
  const writer = machines.load(at, { file });
  await writer.untilWritten();
  return writer;
}

function untilStatus(machine: Machine, text: RegExp): Promise<string> {
  return until(`status says ${text}`, async () => {
    const { code, stdout } = await machine.type("cluster", "status").end();
    const status = stdout.replace(/\s+/g, " ");
    return code === 1 && text.test(status) && status;
  });
}

/** Merges the old members' writes with the commands that status prints. */
async function mergeAsAdvised(survivor: Machine, old: readonly Machine[]): Promise<void> {
  const advice = /Run "quorate (.*?)".*? On the machine of https:\/\/([\d.]+).*?"quorate (cluster merge .*?)"/;
  const [, issue, address, merge] = advice.exec(await untilStatus(survivor, advice))!;
  const holder = old.find((each) => each.address === address)!;
  await survivor.run(issue!);
  copyFileSync(join(survivor.directory, "root.pem"), join(holder.directory, "root.pem"));
  assert.match(await holder.run(`${merge} --yes`), /Done: [\d,]+ changes applied/);
}

/** Resolves with the status of a GET with the certificate of `caller`, or with 0 if there is no response. */
function peerStatus({ address }: Machine, { dataDirectory }: Machine, path: string): Promise<number> {
  const [cert, key] = ["pem", "key"].map((each) => readFileSync(join(dataDirectory, "authority", `member.${each}`)));
  const options = { host: address, port: 2380, path, cert, key, rejectUnauthorized: false, agent: false };
  return new Promise((resolve) => {
    const sent = request(options, (response) => resolve(response.resume().statusCode!));
    sent.on("error", () => resolve(0)).end();
  });
}

for (const recovery of ["rescue", "restore backup.db"]) {
  const name = `old members stop after \`cluster ${recovery}\` on a running member and the rotation that it advises`;
  scenario(name, async (t, survivor, old, machines) => {
    const isRescue = recovery === "rescue";
    const file = join(survivor.directory, "app.pem");
    const [oldSide, newSide] = [await writerAt(machines, old, file), await writerAt(machines, [survivor], file)];
    if (!isRescue) await survivor.run("snapshot save backup.db");
    // The partition ensures that the old members have writes that the survivor lacks.
    for (const each of old) machines.network.cutBothWays(survivor.host, each.host);
    await oldSide.untilWritten();
    await Promise.all(old.map((each) => each.kill()));
    for (const each of old) machines.network.removeRoute(survivor.host, each.host);
    const said = await survivor.run(`cluster ${recovery} --yes`);
    // Healed any sooner, the network would deliver those writes, which the killed leader's kernel retransmits.
    machines.network.heal();
    const [advice] = /cluster certificates --rotate-ca/.exec(said) ?? assert.fail(said);
    await survivor.run(`${advice} --yes`);
    // This precedes the return of the old members, so that no write which they acknowledge then counts as given up.
    if (!isRescue) for (const each of [oldSide, newSide]) each.restored(said);

    // A member waits for one election timeout to hear of a recovery, and a busy machine may stall for a second.
    for (const each of old) each.settings = { ...each.settings, ETCD_ELECTION_TIMEOUT: "5000" };
    const countBefore = oldSide.acknowledged.length;
    for (const each of old) each.serve();
    for (const each of old) assert.match(await each.untilExited(), /the cluster was (rescued|restored)/);
    assert.equal(oldSide.acknowledged.length, countBefore);
    if (isRescue) await mergeAsAdvised(survivor, old);
    await untilHealthy(survivor);
    await machines.verifyLoad(t, newSide);
  });
}

scenario(
  "old members of the last release stop although the rescued cluster has rotated its CA twice, and their writes are merged",
  async (t, survivor, old, machines) => {
    const file = join(survivor.directory, "app.pem");
    await survivor.kill();
    await writerAt(machines, old, file);
    for (const each of old) await each.kill();
    await survivor.run("cluster rescue --yes");
    await survivor.serve().untilLogged(READY);
    const newSide = await writerAt(machines, [survivor], file);
    for (let count = 0; count < 2; count++) await survivor.run("cluster certificates --rotate-ca --yes");

    old[0].server = [NODE, release(RELEASE_1_0_0), "serve"];
    for (const each of old) each.serve();
    for (const each of old) assert.match(await each.untilExited(), /the cluster was rescued at/);
    for (const path of ["/members", "/members/report", "/members/database", "/members/authority"])
      assert.equal(await peerStatus(survivor, old[1], path), 0, path);
    assert.doesNotMatch(await untilStatus(survivor, /writes that are missing here/), /--dismiss/);
    await mergeAsAdvised(survivor, old);
    await machines.verifyLoad(t, newSide);
  },
);

scenario("old members stop although a forced member has rotated its CA", async (t, survivor, old, machines) => {
  const file = join(survivor.directory, "app.pem");
  await survivor.kill();
  for (const each of old) machines.network.cutBothWays(survivor.host, each.host);
  await writerAt(machines, old, file);
  await survivor.serve([...survivor.flags, "--force-new-cluster"]).untilLogged(READY);
  const newSide = await writerAt(machines, [survivor], file);
  await survivor.run("cluster certificates --rotate-ca --yes");
  machines.network.heal();
  for (const each of old) assert.match(await each.untilExited(), /a start with --force-new-cluster/);
  await mergeAsAdvised(survivor, old);
  await machines.verifyLoad(t, newSide);
});

scenario(
  "a rescue that has missed a rotation shuts out the dropped files when an old member returns, and lets that rejoin",
  async (t, survivor, old, machines) => {
    await writerAt(machines, old, join(survivor.directory, "app.pem"));
    await survivor.kill();
    await until("the CA is rotated", async () => {
      const { code } = await old[0].type("cluster", "certificates", "--rotate-ca", "--drop-old-clients", "--yes").end();
      return code === 0;
    });
    await old[0].run("cluster client app");
    await writerAt(machines, old, join(old[0].directory, "app.pem"));
    for (const each of old) await each.kill();
    assert.match(await survivor.run("cluster rescue --yes"), /CA rotation that only they had stored would be lost/);
    await survivor.serve().untilLogged(READY);
    const dropped = await writerAt(machines, [survivor], join(survivor.directory, "app.pem"));
    await survivor.run("cluster client since");
    const newSide = await writerAt(machines, [survivor], join(survivor.directory, "since.pem"));

    for (const each of old) each.serve();
    for (const each of old) await each.untilExited();
    await untilStatus(survivor, /has missed a rotation.*certificates --rotate-ca/);
    await assert.rejects(dropped.store.put("key", "", { timeout: "2s" }));
    await mergeAsAdvised(survivor, old);
    await machines.verifyLoad(t, newSide);

    // The returning voter must not bring the rotation along, because no voter would then have the CA key.
    const ca = new BuiltInCa(join(survivor.dataDirectory, "authority"));
    const token = ca.invite([`https://${survivor.address}:2380`], Date.now() + 3_600_000);
    await old[0].serve(["--address", old[0].address, "--join", token]).untilLogged(/this member votes now/);
    await until("the CA is rotated", async () => {
      return (await survivor.type("cluster", "certificates", "--rotate-ca", "--yes").end()).code === 0;
    });
    await untilStatus(survivor, /has missed a rotation.*certificates --drop-old-clients/);
    await survivor.run("cluster certificates --drop-old-clients --yes");
    await untilHealthy(survivor);
    await assert.rejects(dropped.store.put("key", "", { timeout: "2s" }));
    await machines.verifyLoad(t, machines.load([survivor], survivor.certificates));
  },
);

scenario(
  "--rotate-ca and --drop-old-clients do not wait for each other when the last rotation before a drop has lost its key",
  async (t, lost, others, machines) => {
    const [rotate, drop] = ["cluster certificates --rotate-ca --yes", "cluster certificates --drop-old-clients --yes"];
    for (let count = 1; count < CROSS_CERTIFICATES_MAX; count++) await lost.run(rotate);
    const writer = await writerAt(machines, others, join(lost.directory, "app.pem"));
    // A directory in place of the temporary file keeps the others from storing the next CA's key.
    const obstacles = others.map(({ dataDirectory }) => join(dataDirectory, "authority", "authority-next.key.new"));
    for (const each of obstacles) mkdirSync(join(each, "entry"), { recursive: true });
    lost.type(...rotate.split(" "));
    for (const each of others) await each.untilLogged(/cannot take the next step of the CA rotation/);
    await lost.kill();

    assert.match(await others[0].run(drop, 1), /complete it with --rotate-ca first/);
    for (const each of obstacles) rmSync(each, { recursive: true });
    assert.doesNotMatch(await others[0].run(rotate), /is resumed/);
    await writer.untilWritten();
    assert.match(await others[0].run(rotate, 1), /run --drop-old-clients first/);
    await others[0].run(drop);
    await machines.verifyLoad(t, machines.load(others, others[0].certificates));
  },
);

scenario(
  "old members that have removed and revoked the rescued member are reported by it",
  async (_, survivor, old) => {
    await survivor.kill();
    for (const command of [`remove ${survivor.address}`, "certificates --rotate-ca"]) {
      const words = ["cluster", ...command.split(" "), "--yes"];
      await until(`${command} succeeds`, async () => (await old[0].type(...words).end()).code === 0);
    }
    for (const each of old) await each.kill();
    await survivor.run("cluster rescue --yes");
    // The start would cancel the rescue if the old members had already elected a leader.
    await survivor.serve().untilLogged(READY);
    for (const each of old) each.serve();
    await untilStatus(survivor, /split brain.*stop the old cluster's members/);
  },
);

scenario("old members that cannot verify a restored cluster's new CA are reported by it", async (_, survivor, old) => {
  await survivor.run("snapshot save backup.db");
  for (const each of old) await each.kill();
  await survivor.loseDisk();
  assert.match(await survivor.run(`cluster restore backup.db --address ${survivor.address} --yes`), /create a new CA/);
  await survivor.serve().untilLogged(READY);
  for (const each of old) each.serve();
  assert.doesNotMatch(await untilStatus(survivor, /split brain.*stop the old cluster's members/), /cluster replace/);
});
