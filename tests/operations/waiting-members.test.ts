/** Members that run, but that no client can write to: `cluster status` names the cause, and its advice is followed. */
import assert from "node:assert/strict";
import { cpSync, mkdirSync, renameSync } from "node:fs";
import { basename, join } from "node:path";
import { describe, it } from "node:test";
import { readCachedMemberList } from "@quorate/server/recovery";
import { invite } from "../../packages/server/src/pki/local-ca.ts";
import { withoutNamespaces } from "../harness/network.ts";
import { until } from "../harness/processes.ts";
import { type Machine, Machines, untilHealthy, type Writer } from "./simulated-machines.ts";

const READY = /ready to serve client requests/;

/**
 * Runs `play` on a cluster of two voters that has the key "greeting" and is under `load`. It resolves with a writer at the
 * member that serves in the end, which must have every acknowledged write.
 */
function scene(
  name: string,
  hasWitness: boolean,
  play: (machines: Machines, a: Machine, b: Machine, load: Writer) => Promise<Writer>,
): void {
  it(name, async (t) => {
    const machines = new Machines();
    t.after(() => machines.dispose());
    await machines.during(async () => {
      const [a, b] = [await machines.add(), await machines.add()];
      await a.serve(["--address", a.address]).untilLogged(READY);
      const token = invite(a.dataDirectory, [`https://${a.address}:2380`], Date.now() + 3_600_000);
      await b.serve(["--join", token]).untilLogged(/this member votes now/);
      if (hasWitness) {
        const share = join(a.directory, "../share");
        mkdirSync(share);
        await a.run(`cluster witness ${share}`);
      }
      await a.run("put greeting hello");
      for (const { dataDirectory } of [a, b]) {
        await until("the member list is cached", () => {
          const cached = readCachedMemberList(dataDirectory);
          return cached?.members.length === 2 && (cached.witness !== undefined) === hasWitness;
        });
      }
      const load = machines.load([a, b], a.certificates);
      await load.untilWritten(100);
      await machines.verifyLoad(t, await play(machines, a, b, load));
    });
  });
}

/** Waits until `cluster status` on this machine exits with `code` and prints `text`, and resolves with the match. */
function untilStatus(machine: Machine, code: number, text: RegExp): Promise<RegExpExecArray> {
  return until(`the status says ${text}`, async () => {
    const ended = await machine.type("cluster", "status").end();
    return ended.code === code && text.exec(ended.stdout);
  });
}

describe("members that serve no client", { skip: withoutNamespaces(), timeout: 240_000, concurrency: true }, () => {
  it("a machine with a join secret says what it waits for before it has any data", async (t) => {
    const machines = new Machines();
    t.after(() => machines.dispose());
    const [a, b] = [await machines.add(), await machines.add()];
    a.settings = { ...a.settings, ETCD_JOIN_SECRET: "a secret that is long enough for the check of its length" };
    a.serve(["--address", a.address, "--join", `${a.address},${b.address}`]);
    await machines.during(
      async () => void (await untilStatus(a, 2, /does not serve clients: waiting to become a member: /)),
    );
  });

  for (const hasWitness of [false, true]) {
    const name = `the survivor of two ${hasWitness ? "with" : "without"} a witness is rescued at its new address`;
    scene(name, hasWitness, async (machines, a, b) => {
      await Promise.all([a.kill(), b.kill()]);
      if (!hasWitness) {
        await untilStatus(
          a.serve(),
          2,
          new RegExp(`DOWN: .* does not serve clients: waiting for one more member, ${b.address}`),
        );
        await a.kill();
      }
      const moved = await machines.add();
      renameSync(a.dataDirectory, join(moved.directory, basename(a.dataDirectory)));
      const writer = machines.load([moved], moved.certificates);
      const wait =
        /has a new address, and waits for 1 more .* stop this member, run \\?"quorate (cluster rescue)\\?" here, and start it again/;
      await moved.serve(["--address", moved.address]).untilLogged(wait);
      const [, command] = await untilStatus(moved, 2, wait);
      assert.match(await moved.run(`${command} --yes`, 1), wait);

      await moved.kill();
      const said = await moved.run(`${command} --yes`);
      assert.equal(said.includes("needs no rescue"), said.includes(`can be started at https://${a.address}:2380`));
      await moved.serve().untilLogged(READY);
      assert.match(await moved.run("get greeting"), /hello/);
      assert.deepEqual((await untilHealthy(moved)).voters, [moved.address]);
      return writer;
    });
  }

  scene("one of two with a witness moves once the other has taken over", true, async (machines, a, b) => {
    // The follower is the one that moves, because a leader may have engaged the witness.
    const [leader, follower] = (await untilHealthy(a)).leader === a.address ? [a, b] : [b, a];
    await follower.kill();
    const moved = await machines.add();
    renameSync(follower.dataDirectory, join(moved.directory, basename(follower.dataDirectory)));
    await moved.serve(["--address", moved.address]).untilLogged(READY);
    assert.match(leader.member.log, /engaged the witness[\s\S]*updated member/);
    assert.match(await moved.run("get greeting"), /hello/);
    return machines.load([moved], moved.certificates);
  });

  scene(
    "a leader that reaches only the witness is named on both machines, and its data is rescued",
    true,
    async (machines, a, b, load) => {
      const [leader, follower] = (await untilHealthy(a)).leader === a.address ? [a, b] : [b, a];
      machines.network.unplug(leader.host);
      // A write whose fate is unknown may be repeated, because it always has the same value.
      await until(
        "the leader goes on alone",
        async () => (await leader.type("put", "greeting", "alone").end()).code === 0,
      );
      const countBefore = load.acknowledged.length;
      const [[, command]] = await Promise.all([
        untilStatus(
          follower,
          2,
          /has lost only its network, .* stop it, copy its data directory .* run "quorate (cluster rescue COPY)"/,
        ),
        untilStatus(leader, 1, /that has lost its network, clients elsewhere cannot write/),
      ]);
      assert.equal(load.acknowledged.length, countBefore);

      await leader.kill();
      const copy = join(follower.directory, "copy");
      cpSync(leader.dataDirectory, copy, { recursive: true });
      await follower.run(`${command!.replace("COPY", copy)} --yes`);
      assert.match(await follower.run("get greeting"), /alone/);
      // A client follows a new cluster ID only at an endpoint that it has used before.
      return machines.load([follower], follower.certificates);
    },
  );
});
