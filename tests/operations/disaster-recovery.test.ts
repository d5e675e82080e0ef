/**
 * Runs a sequence of failure and recovery scenarios, under load, on a cluster started with --address. It uses only
 * commands from the docs and from Quorate's output. No acknowledged write is lost, and while a quorum exists no
 * scenario causes more than one election.
 */
import assert from "node:assert/strict";
import { createPublicKey, X509Certificate } from "node:crypto";
import { cpSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, it, type TestContext } from "node:test";
import { BuiltInCa } from "../../packages/host/src/pki/built-in-ca.ts";
import { withoutNamespaces } from "../harness/network.ts";
import { until } from "../harness/processes.ts";
import {
  addressesOf,
  expectExit,
  type Machine,
  Machines,
  READY,
  untilHealthy,
  VOTES,
  Writer,
} from "./simulated-machines.ts";

const DAY_MS = 86_400_000;

describe("a cluster with a built-in CA", { skip: withoutNamespaces(), timeout: 480_000 }, () => {
  let machines: Machines;
  let writer: Writer;
  /** The Raft term at the end of the previous scenario. */
  let term: number;
  /** The machines, in the order in which they were added. */
  let a: Machine, b: Machine, c: Machine, d: Machine, e: Machine;
  before(async () => {
    machines = new Machines();
    [a, b, c, d, e] = [
      await machines.add(),
      await machines.add(),
      await machines.add(),
      await machines.add(),
      await machines.add(),
    ];
  });
  after(async () => {
    await writer?.stop();
    await machines.dispose();
  });

  /** Defines a scenario. `at` is a machine that survives it, and `voters` are the expected voters afterwards. */
  function scenario(
    name: string,
    at: () => Machine,
    voters: () => Machine[],
    elections: number,
    scene: (t: TestContext) => Promise<void>,
  ) {
    it(name, (t) =>
      machines.during(async () => {
        await scene(t);
        await writer.verify(t);
        const [termBefore, state] = [term, await untilHealthy(at())];
        term = state.term;
        assert.deepEqual(state.voters, addressesOf(voters()));
        assert.ok(term - termBefore <= elections, `from term ${termBefore} to ${term}`);
      }),
    );
  }

  it("grows from one machine to three by one command", (t) =>
    machines.during(async () => {
      await a.serve(["--address", a.address]).untilLogged(READY);
      writer = new Writer(
        [a, b, c, d, e].map(({ address }) => `https://${address}:2379`),
        a.certificates,
      );
      await writer.untilWritten();
      const resize = a.type("cluster", "resize", ...addressesOf([a, b, c]), "--yes");
      await Promise.all([b.serveWithPrintedCommand(resize), c.serveWithPrintedCommand(resize)]);
      assert.match(
        await expectExit(resize),
        /Done: 3 of 3 voters answer, and 2 are needed.\nClients find the cluster at (https:\S+){3}/,
      );
      await Promise.all([b.untilLogged(VOTES), c.untilLogged(VOTES)]);
      await writer.verify(t);
      ({ term } = await untilHealthy(b));
    }));

  scenario(
    "refuses the first machine that has lost its disk, also after its removal, and readmits it with a join token",
    () => b,
    () => [a, b, c],
    1,
    async () => {
      await a.loseDisk();
      assert.match(
        await a.serve().untilExited(),
        /has no data, but a member at \S+ calls it as one of its cluster.*cluster invite/,
      );
      await b.untilServing();
      await b.run(`cluster remove ${a.address} --yes`);
      assert.match(
        await a.serve().untilExited(),
        /a member at \S+ has called it as one of its cluster.*cluster invite/,
      );
      assert.deepEqual(readdirSync(a.dataDirectory), ["was-member"]);
      await (await a.serveWithPrintedCommand(b.type("cluster", "invite"))).untilLogged(VOTES);
      assert.ok(!readdirSync(a.dataDirectory).includes("was-member"));
    },
  );

  scenario(
    "replaces a lost machine, even if the command is interrupted",
    () => b,
    () => [b, c, d],
    1,
    async () => {
      await machines.destroy(a);
      await writer.untilWritten();
      const words = ["cluster", "replace", a.address, "--with", d.address];
      assert.match(
        await expectExit(b.type(...words, "--dry-run")),
        /1\. add .* as a learner.*\n.*2\. wait.*\n.*3\. remove \S+ after this step 2 of 2 voters answer.*\n.*4\. give .* its vote/,
      );
      const first = b.type(...words, "--yes");
      await first.untilLineStartsWith("... wait");
      await first.stop("SIGINT");
      const second = b.type(...words, "--yes");
      await d.serveWithPrintedCommand(first);
      assert.match(await expectExit(second), new RegExp(`Clients find the cluster at .*${d.address}:2379`));
      assert.match(await expectExit(b.type(...words, "--yes")), /^Nothing is left to do/);
      await d.untilLogged(VOTES);
    },
  );

  scenario(
    "automatically renews certificates that have just expired",
    () => b,
    () => [b, c, d],
    0,
    async () => {
      const path = (machine: Machine): string => join(machine.dataDirectory, "authority/member.pem");
      const lastYear = { wallMs: () => Date.now() - 366 * DAY_MS, monotonicMs: () => 0 };
      for (const machine of [b, c, d]) {
        const authority = new BuiltInCa(join(machine.dataDirectory, "authority"));
        writeFileSync(
          path(machine),
          authority.certify(createPublicKey(authority.memberKey()), machine.address, lastYear),
        );
      }
      const isGood = (machine: Machine): boolean =>
        Date.parse(new X509Certificate(readFileSync(path(machine))).validTo) > Date.now();
      await until("all are renewed", () => [b, c, d].every(isGood));
    },
  );

  // covers: MB-20
  scenario(
    "recovers when two members are permanently lost, fences them when they return, and grows to three again",
    () => b,
    () => [b, c, e],
    Infinity,
    async (t) => {
      assert.match(await b.run("cluster rescue --yes"), /^There is nothing to rescue/);
      // The surviving member has missed the last writes, but the disk of another member is readable.
      await b.member.end("SIGTERM");
      await writer.untilWritten();
      await Promise.all([c.kill(), d.kill()]);
      cpSync(d.dataDirectory, join(b.directory, "copy"), { recursive: true, preserveTimestamps: true });
      b.serve();
      await b.untilLogged(/restarting local member/);
      assert.match(
        await b.run("cluster rescue --dry-run"),
        /What \S+ and \S+ acknowledged without the others .* could be missing/,
      );
      const rescued = await b.run("cluster rescue copy --yes");
      assert.match(
        rescued,
        /the best first:\n {2}copy \(\S+\): up to revision \d+, files dated .*\n.*\.etcd .*\n.*no acknowledged write is missing/,
      );
      await writer.verify(t);

      for (const log of await Promise.all([c.serve().untilExited(), d.serve().untilExited()])) {
        assert.match(log, /the cluster was rescued at .* goes on without this member. Keep its data directory/);
        assert.doesNotMatch(log, READY);
      }
      assert.match(await d.serve().untilExited(), /cannot start: the cluster was rescued/);
      assert.match(await d.run("cluster rescue --yes", 1), /already recovered without this member, at/);
      // The WAL of c may end with one write more than the copy's, which was never acknowledged.
      await b.run("cluster merge --dismiss --yes");

      const resize = b.type("cluster", "resize", ...addressesOf([b, c, e]), "--yes");
      await Promise.all([c.serveWithPrintedCommand(resize), e.serveWithPrintedCommand(resize)]);
      await expectExit(resize);
      await Promise.all([c.untilLogged(VOTES), e.untilLogged(VOTES)]);
    },
  );

  scenario(
    "restores a backup on all machines, and makes old watches resync",
    () => c,
    () => [b, c, e],
    Infinity,
    async () => {
      const { store } = writer;
      await store.put("day", "yesterday");
      await c.run("ctl snapshot save backup.db");
      const { revision } = await store.put("day", "today");
      await writer.whilePaused(async () => {
        assert.match(await c.run("cluster restore backup.db --yes"), /Done: 3 of 3 voters answer/);
      });
      for (const machine of [b, c, e]) assert.equal(await machine.run("get day --print-value-only"), "yesterday\n");
      assert.match(await e.run(`watch day --rev ${revision + 1}`, 5), /required revision has been compacted/);
      // Its unit file still has the join token of the previous cluster.
      await e.member.end("SIGTERM");
      await e.serve().untilLogged(READY);
    },
  );

  scenario(
    "shrinks to one machine, whichever member is the leader",
    () => e,
    () => [e],
    1,
    async () => {
      const plan = await e.run(`cluster remove ${b.address} --dry-run --endpoints=https://${e.address}:2379`);
      assert.match(plan, /remove \S+: after this step 2 of 2 voters answer/);
      await e.run(`cluster resize ${e.address} --yes`);
      for (const log of await Promise.all([b.untilExited(), c.untilExited()])) assert.match(log, /removed from/);
    },
  );
});
