/** Machines that are reverted to an earlier snapshot, or lose power, while a client writes. */
import assert from "node:assert/strict";
import { closeSync, openSync, readdirSync, readFileSync, writeSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { readRoster } from "@quorate/server/recovery";
import { withoutNamespaces } from "../harness/network.ts";
import { until } from "../harness/processes.ts";
import { addressesOf, ended, type Machine, Machines, Writer } from "./machines.ts";

const VOTES = /this member votes now/;
const READY = /ready to serve client requests/;
const PROBE_PORT = 2381;

describe("a cluster of three machines", { skip: withoutNamespaces(), timeout: 240_000 }, () => {
  let machines: Machines;
  let writer: Writer;
  let a: Machine, b: Machine, c: Machine;
  before(async () => {
    machines = new Machines();
    [a, b, c] = [await machines.add(), await machines.add(), await machines.add()];
    await a.serve(["--address", a.address]).untilLogged(READY);
    const file = (name: string): string => readFileSync(join(a.dataDirectory, "authority", name), "latin1");
    const tls = { ca: file("authority.pem"), cert: file("member.pem"), key: file("member.key") };
    writer = new Writer(
      [a, b, c].map(({ address }) => `https://${address}:2379`),
      { tls },
    );
    const resize = a.type("cluster", "resize", ...addressesOf([a, b, c]), "--yes");
    await Promise.all([b.serveAsTold(resize), c.serveAsTold(resize)]);
    await ended(resize);
    await Promise.all([b.untilLogged(VOTES), c.untilLogged(VOTES)]);
    // A member whose WAL is corrupt knows the voters from this file alone.
    await until(
      "c has recorded the voters",
      () => readRoster(c.dataDirectory)?.members.filter(({ isLearner }) => !isLearner).length === 3,
    );
  });
  after(async () => {
    await writer?.stop();
    await machines.dispose();
  });

  it("has a member with a corrupt WAL wait after a power cut, answer probes, and rejoin when there is a leader", (t) =>
    machines.during(async () => {
      await writer.untilWritten();
      await Promise.all([a.kill(), b.kill(), c.kill()]);
      const wal = join(c.dataDirectory, "member/wal");
      const segment = openSync(join(wal, readdirSync(wal).find((name) => name.endsWith(".wal"))!), "r+");
      writeSync(segment, "corrupt", 10);
      closeSync(segment);
      c.serve([...c.flags, `--listen-metrics-urls=http://${c.address}:${PROBE_PORT}`]);
      await c.untilLogged(/waiting for the other members to elect a leader/);
      const statusOf = async (path: string): Promise<number> =>
        (await fetch(`http://${c.address}:${PROBE_PORT}${path}`)).status;
      assert.deepEqual([await statusOf("/livez"), await statusOf("/readyz")], [200, 503]);
      a.serve();
      b.serve();
      await c.untilLogged(VOTES);
      await writer.verify(t);
    }));
});
