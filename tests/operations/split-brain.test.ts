/** The first machine is reinstalled and starts a cluster of its own while the other members are down. Clients write to both clusters. */
import assert from "node:assert/strict";
import { describe, it, type TestContext } from "node:test";
import { withoutNamespaces } from "../harness/network.ts";
import { type RunningCommand, until } from "../harness/processes.ts";
import { addressesOf, expectExit, type Machine, Machines, untilHealthy, Writer } from "./simulated-machines.ts";

const READY = /ready to serve client requests/;
const VOTES = /this member votes now/;
const LOGGED = /two clusters claim one address/;

type Three = readonly [Machine, Machine, Machine];

async function scenario(t: TestContext, events: (all: Three, machines: Machines) => Promise<void>): Promise<void> {
  const machines = new Machines();
  t.after(() => machines.dispose());
  const all = [await machines.add(), await machines.add(), await machines.add()] as const;
  await machines.during(() => events(all, machines));
}

/** Waits until `cluster status` reports the split brain, and returns the text on one line. */
function splitSeenFrom(machine: Machine): Promise<string> {
  return until(`${machine.address} names the split`, async () => {
    const { code, stdout } = await machine.type("cluster", "status").end();
    return (
      code === 1 &&
      /(Split|Possible split) brain: /.test(stdout) &&
      stdout.replace(/^[+|].*$/gm, "").replace(/\s+/g, " ")
    );
  });
}

/**
 * Waits until `cluster status` reports the quarantined writes, and returns the arguments of the suggested merge
 * command.
 */
function mergeAdvisedAt(machine: Machine): Promise<string> {
  return until(`${machine.address} names the quarantined writes`, async () => {
    const { code, stdout } = await machine.type("cluster", "status").end();
    const advice = /acknowledged writes .* is quarantined there.*?"quorate (cluster merge \/.*?)"/;
    return code === 1 && advice.exec(stdout.replace(/\s+/g, " "))?.[1];
  });
}

/** Returns the arguments of the command that `replace` prints for the machine. */
function printedFor({ address }: Machine, replace: RunningCommand): Promise<string> {
  return replace.until("it says what to run", () =>
    replace.printed.find((line) => line.startsWith(`On ${address}`))?.replace(/^.*? (cluster rejoin|serve) /, "$1 "),
  );
}

function writerAt(t: TestContext, ...[urls, options, prefix]: ConstructorParameters<typeof Writer>): Writer {
  const writer = new Writer(urls, options, prefix);
  t.after(() => writer.stop());
  return writer;
}

describe("a reinstalled machine that has started a second cluster", {
  skip: withoutNamespaces(),
  concurrency: true,
}, () => {
  it("is reported by both sides, and rejoins with the printed command without losing a write", (t) =>
    scenario(t, async (all, machines) => {
      const [a, b, c] = all;
      await a.serve(["--address", a.address]).untilLogged(READY);
      const urls = all.map(({ address }) => `https://${address}:2379`);
      const writer = writerAt(t, urls, a.certificates);
      const resize = a.type("cluster", "resize", ...addressesOf(all), "--yes");
      for (const each of [b, c]) await (await each.serveWithPrintedCommand(resize)).untilLogged(VOTES);
      await expectExit(resize);
      await writer.untilWritten();

      await Promise.all([a.loseDisk(), b.kill(), c.kill()]);
      await a.serve().untilLogged(READY);
      const stray = writerAt(t, [urls[0]!], a.certificates, "stray/");
      await stray.untilWritten();
      await Promise.all([b.serve(), c.serve(), a].map((each) => each.untilLogged(LOGGED)));
      const [many, lone] = await Promise.all([splitSeenFrom(b), splitSeenFrom(a)]);
      assert.match(many, /says that it has 1 member and has taken writes; this one has 3 members/);
      assert.match(lone, /says that it has 3 members .* this one has 1 member and has taken writes/);
      assert.doesNotMatch(many + lone, /cacert/);
      assert.ok(many.includes(` cluster replace ${a.address} `), many);

      const replace = b.type(.../"quorate (cluster replace \S+)" there/.exec(lone)![1]!.split(" "), "--yes");
      const rejoin = await printedFor(a, replace);
      assert.match(await c.run(`${rejoin} --yes`, 1), /stays, because its cluster has other members/);
      const forged = rejoin.replace(/(q1-.{4})(.)/, (_, head, next) => head + (next === "A" ? "B" : "A"));
      assert.match(await a.run(`${forged} --yes`, 1), /nothing was changed/);
      await stray.untilWritten();
      const said = await a.run(`${rejoin} --yes`);
      assert.doesNotMatch(await expectExit(replace), /cacert/);
      await a.untilLogged(VOTES);
      const [, count, merge] = /It holds (\d+) changes.* (cluster merge .*)/.exec(said)!;
      assert.ok(Number(count) >= stray.acknowledged.length, said);
      assert.equal(await mergeAdvisedAt(b), merge);
      await a.run(`${merge} --yes`);
      await stray.verifyAt(writer.store);
      await writer.verify(t);

      // Once more, and this time the operator stops the stray member, and starts it with a join token.
      await a.loseDisk();
      for (const other of [b, c]) machines.network.cutBothWays(a.host, other.host);
      await a.serve().untilLogged(READY);
      await a.run("put once more");
      await a.member.end("SIGTERM");
      machines.network.heal();
      const again = b.type("cluster", "replace", a.address, "--yes");
      await (await a.serveWithPrintedCommand(again)).untilLogged(VOTES);
      assert.match(a.member.log, /It holds 1 change\./);
      await expectExit(again);
      await mergeAdvisedAt(a);
      await a.run("cluster merge --dismiss --yes");
      await writer.verify(t);
      assert.deepEqual((await untilHealthy(a)).voters, addressesOf(all));
    }));

  const ways: Record<string, (machine: Machine, among: readonly Machine[]) => string[]> = {
    "etcd's flags and plain HTTP": ({ address }, among) => [
      ...[
        "--name",
        address,
        "--initial-cluster",
        among.map((each) => `${each.address}=http://${each.address}:2380`).join(),
      ],
      ...["--listen-peer-urls", `http://${address}:2380`, "--initial-advertise-peer-urls", `http://${address}:2380`],
      ...["--listen-client-urls", "http://0.0.0.0:2379", "--advertise-client-urls", `http://${address}:2379`],
    ],
    "--join-secret": ({ address }, among) => {
      const others = ["--join", addressesOf(among).join(), "--join-count", String(among.length)];
      return ["--address", address, "--join-secret", "shared-by-all-these-machines", ...others];
    },
  };
  for (const [way, flagsOf] of Object.entries(ways)) {
    it(`rejoins by one command with ${way}, and keeps its flags`, (t) =>
      scenario(t, async (all, machines) => {
        const [a, b, c] = all;
        await Promise.all(all.map((each) => each.serve(flagsOf(each, all)).untilLogged(READY)));
        await until("all vote", async () => (await untilHealthy(b)).voters.length === 3);
        await b.run("put side many");
        await Promise.all([a.loseDisk(), b.kill(), c.kill()]);
        await a.serve(flagsOf(a, [a])).untilLogged(READY);
        await Promise.all([b.serve(), c.serve(), a].map((each) => each.untilLogged(LOGGED)));
        const [many, lone] = await Promise.all([splitSeenFrom(b), splitSeenFrom(a)]);
        assert.match(many, /says that it has 1 member and has taken no writes/);
        await a.run("put stray 1");
        const [rejoin, rejoinHere] = [many, lone].map((text) => /"quorate (cluster rejoin \S+)"/.exec(text)![1]!);
        assert.match(rejoinHere!, /rejoin (https:|--endpoints=CLIENT-URL)/);
        const toItself = rejoin!.replace(/[\d.]{7,}/, a.address);
        assert.match(await a.run(`${toItself} --yes`, 1), /own cluster|no join token/);
        const said = await a.run(`${rejoin} --yes`);
        assert.match(said, /It holds 1 change\./);
        assert.equal(/--after-revision 1 --endpoints=/.test(said), way !== "--join-secret", said);
        const merge = /run here: .*?(cluster merge .*)/.exec(said)![1]!;
        assert.match(await a.run(`${merge} --dry-run`), /put +stray/);
        await mergeAdvisedAt(b);
        await a.kill();
        await a.serve().untilLogged(READY);
        assert.equal(await a.run("ctl get s t"), "side\nmany\n");
        assert.match(await a.run(`${rejoin} --yes`, 1), /has already rejoined/);
        await a.run(`${await mergeAdvisedAt(a)} --yes`);
        assert.deepEqual((await untilHealthy(a)).voters, addressesOf(all));
        assert.equal(await b.run("ctl get s t"), "side\nmany\nstray\n1\n");
        if (way === "--join-secret") return;

        // Repeat with the command that `replace` prints. The stray cluster accepts no write, so no finding remains.
        await a.loseDisk();
        for (const other of [b, c]) machines.network.cutBothWays(a.host, other.host);
        await a.serve().untilLogged(READY);
        machines.network.heal();
        const replace = b.type(.../ (cluster replace \S+) /.exec(await splitSeenFrom(b))![1]!.split(" "), "--yes");
        assert.match(await a.run(`${await printedFor(a, replace)} --yes`), /It holds no change/);
        await expectExit(replace);
        assert.deepEqual((await untilHealthy(a)).voters, addressesOf(all));
      }));
  }
});
