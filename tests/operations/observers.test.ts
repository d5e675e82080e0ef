/**
 * Operational scenarios for observers in a cluster started with --address. An observer's machine needs no command other
 * than its initial one.
 */

import assert from "node:assert/strict";
import { createPublicKey, X509Certificate } from "node:crypto";
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { basename, join } from "node:path";
import { after, before, describe, it } from "node:test";
import { ROUTES } from "../../packages/host/src/peers/routes.ts";
import { BuiltInCa } from "../../packages/host/src/pki/built-in-ca.ts";
import { withoutNamespaces } from "../harness/network.ts";
import { until } from "../harness/processes.ts";
import { untilReported } from "./commands.ts";
import { clone } from "./data-directory-faults.ts";
import { type Machine, Machines, READY } from "./simulated-machines.ts";

const DAY_MS = 86_400_000;
const SECRET = "--join-secret=0123456789abcdef";

describe("an observer of a cluster with a built-in CA", {
  skip: withoutNamespaces(),
  timeout: 240_000,
}, () => {
  let machines: Machines;
  let voter: Machine, observer: Machine, other: Machine;
  let code: string;
  before(async () => {
    machines = new Machines();
    [voter, observer, other] = [await machines.add(), await machines.add(), await machines.add()];
  });
  after(() => machines.dispose());

  const scenario = (name: string, scene: () => Promise<void>): void => void it(name, () => machines.during(scene));
  const fileOf = ({ dataDirectory }: Machine, name: string): string => join(dataDirectory, "authority", name);
  const readyCount = ({ member }: Machine): number => member.log.split(READY).length - 1;
  const untilReads = (machine: Machine, value: string): Promise<string> =>
    untilReported(() => machine.type("ctl", "get", "key", "--print-value-only").end(), new RegExp(`^${value}\n$`));

  scenario("waits for the cluster of its join secret, and does not bootstrap one", async () => {
    const joining = ["--join", voter.address, SECRET, "--join-count=1"];
    await other.serve([...joining, "--observer"]).untilLogged(/waiting to be let in: no cluster is found/);
    await voter.serve([...joining, "--address", voter.address]).untilLogged(READY);
    await other.untilLogged(READY);
    await other.run("ctl put key first");
  });

  scenario("joins with the command that invite prints, and changes nothing in the cluster", async () => {
    const line = await voter.run("cluster invite --observer --for 8760h");
    assert.match(
      line,
      /^On any number of machines, within 8760 hours: .* serve --join q1-\S+ --observer --heartbeat-interval 300 --election-timeout 3000\n$/,
    );
    code = /q1-\S+/.exec(line)![0];
    assert.match(
      await observer.serve(["--join", code]).untilExited(),
      /this join token is for observers: add --observer/,
    );
    await observer.serve(["--join", code, "--observer"]).untilLogged(READY);
    await voter.run("cluster client app");
    const through = `--client-file app.pem --endpoints https://${observer.address}:2379`;
    assert.equal(await voter.run(`ctl get key ${through}`), "key\nfirst\n");
    assert.equal((await observer.run("ctl member list")).trim().split("\n").length, 1);
    assert.ok(!existsSync(fileOf(observer, "authority.key")));
    assert.match(await observer.run("cluster certificates"), /All are valid/);
    assert.match(await observer.run("cluster invite", 1), /this is an observer, and only voters can do that/);
    assert.match(
      await observer.run("cluster rescue --yes", 1),
      /is an observer's, which follows a new cluster by itself/,
    );
  });

  scenario("gets an ID of its own if it is a clone", async () => {
    const copy = await machines.add();
    clone(observer, copy);
    const flags = [...observer.flags, "--data-dir", basename(copy.dataDirectory)];
    await copy.serve(flags).untilLogged(/this observer is a clone.*ready to serve client requests/s);
    await voter.untilStatus(new RegExp(`^(?=.*${observer.address})(?=.*${copy.address})`));
    assert.match(await copy.run("get key"), /first/);
    assert.doesNotMatch(observer.member.log, /this observer is a clone/);
    await copy.kill();
  });

  scenario("can neither fetch the CA key nor send Raft messages, even from a voter's address", async () => {
    const own = new BuiltInCa(fileOf(observer, ""));
    const clock = { wallMs: () => Date.now(), monotonicMs: () => 0 };
    const cert = new BuiltInCa(fileOf(voter, "")).certifyObserver(
      createPublicKey(own.memberKey()),
      [voter.address],
      clock,
    );
    const tls = { cert, key: readFileSync(fileOf(observer, "member.key")), ca: own.certificatePem, agent: false };
    const statusOf = (path: string, method = "GET"): Promise<number | undefined> =>
      new Promise((resolve, reject) => {
        request({ host: voter.address, port: 2380, path, method, ...tls }, (answer) =>
          resolve(answer.resume().statusCode),
        )
          .on("error", reject)
          .end();
      });
    assert.deepEqual([await statusOf("/members"), await statusOf("/members/authority?x")], [200, 403]);
    for (const { path, methods, credential } of Object.values(ROUTES)) {
      if (credential === "member certificate" || credential === "voter certificate")
        assert.equal(await statusOf(path, methods[0]), 403, path);
    }
  });

  scenario("rejoins after two years with a corrupt WAL, without its flag and its join token", async () => {
    await observer.kill();
    const own = new BuiltInCa(fileOf(observer, ""));
    const then = { wallMs: () => Date.now() - 730 * DAY_MS, monotonicMs: () => 0 };
    const ended = new BuiltInCa(fileOf(voter, "")).certifyObserver(
      createPublicKey(own.memberKey()),
      [observer.address],
      then,
    );
    writeFileSync(fileOf(observer, "member.pem"), ended);
    const log = join(observer.dataDirectory, "member/wal");
    for (const name of readdirSync(log).filter((each) => each.endsWith(".wal")))
      writeFileSync(join(log, name), "rot".repeat(9999));
    await observer.serve(["--address", observer.address]).untilLogged(READY);
    assert.match(observer.member.log, /this observer resyncs/);
    const renewed = new X509Certificate(readFileSync(fileOf(observer, "member.pem")));
    assert.ok(Date.parse(renewed.validTo) > Date.now() + 360 * DAY_MS);
    await untilReads(observer, "first");
  });

  scenario("follows a restored cluster automatically, and keeps its files", async () => {
    await observer.run("ctl snapshot save backup.db");
    await observer.run("ctl put key second");
    await voter.run(`cluster restore ${join(observer.directory, "backup.db")} --yes`);
    for (const each of [observer, other]) {
      await each.untilLogged(/this observer resyncs.*the cluster was restored at/);
      await until("it serves again", () => readyCount(each) === 2);
      await untilReads(each, "first");
    }
    assert.deepEqual(
      readdirSync(join(observer.dataDirectory, "aside")).map((name) => name.replace(/^.*Z-/, "")),
      ["observer-damaged", "observer-superseded"],
    );
  });

  scenario("is rejected on a voter's data directory, and does not block a new cluster there", async () => {
    await voter.kill();
    const { flags } = voter;
    assert.match(
      await voter.serve([...flags, "--observer"]).untilExited(),
      /is the data directory of a member that votes/,
    );
    await voter.loseDisk();
    await voter.serve(flags).untilLogged(READY);
    await other.untilLogged(/the names of --join lead to a new cluster with the same secret/);
    await voter.run("ctl put key third");
    await untilReads(other, "third");
  });
});
