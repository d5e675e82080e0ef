/** A recovery misses a rotation of the CA, which an old voter that rejoined on 1.0.0 would bring without its key. */
import assert from "node:assert/strict";
import { cpSync, renameSync, rmSync, statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { BuiltInCa } from "../../packages/host/src/pki/built-in-ca.ts";
import { withoutNamespaces } from "../harness/network.ts";
import { NODE, until } from "../harness/processes.ts";
import { type Machine, Machines, untilHealthy, Writer } from "../operations/simulated-machines.ts";
import { RELEASE_1_0_0, release, withoutReleases } from "./release-builder.ts";

const READY = /ready to serve client requests/;
const WARNING = /CA rotation that only they had stored/;
/** The survivor takes part in the rotation, under the ID that it keeps. */
const FROM_COPY = "a forced start from an earlier copy";
const skip = withoutNamespaces() || withoutReleases(RELEASE_1_0_0);

const RECOVERIES: Record<string, (survivor: Machine) => Promise<void>> = {
  "a rescue": async (survivor) => {
    assert.match(await survivor.run("cluster rescue --yes"), WARNING);
    await survivor.serve().untilLogged(READY);
  },
  [FROM_COPY]: force,
};

async function force(survivor: Machine): Promise<void> {
  await survivor.serve([...survivor.flags, "--force-new-cluster"]).untilLogged(READY);
  await survivor.untilLogged(WARNING);
}

for (const [name, recover] of Object.entries(RECOVERIES)) {
  test(`after ${name} that has missed a rotation, 1.0.0 joins only once the CA is rotated`, { skip }, async (t) => {
    const machines = new Machines();
    t.after(() => machines.dispose());
    const [survivor, ...old] = [await machines.add(), await machines.add(), await machines.add()] as const;
    for (const each of [survivor, ...old]) each.settings = { ...each.settings, ETCD_ELECTION_TIMEOUT: "1000" };
    const ca = (): BuiltInCa => new BuiltInCa(join(survivor.dataDirectory, "authority"));
    const startJoining = (machine: Machine): Machine => {
      const token = ca().invite([`https://${survivor.address}:2380`], Date.now() + 3_600_000);
      return machine.serve(["--address", machine.address, "--join", token]);
    };
    const writerWith = async (client: string): Promise<Writer> => {
      const file = join(survivor.directory, `${client}.pem`);
      const writer = new Writer([`https://${survivor.address}:2379`], { file, discover: false }, `${client}/`);
      t.after(() => writer.stop());
      await writer.untilWritten();
      return writer;
    };
    const follow = async (advice: RegExp): Promise<void> => {
      const command = await until(`status says ${advice}`, async () => {
        const { stdout } = await survivor.type("cluster", "status").end();
        assert.ok(ca().hasKey);
        return advice.exec(stdout.replace(/\s+/g, " "))?.[1] ?? false;
      });
      await survivor.run(`${command} --yes`);
    };

    await machines.during(async () => {
      await survivor.serve(["--address", survivor.address]).untilLogged(READY);
      for (const each of old) await startJoining(each).untilLogged(/this member votes now/);
      await survivor.run("cluster client dropped");
      await survivor.kill();
      const [data, copy] = [survivor.dataDirectory, join(survivor.directory, "copy")];
      if (name === FROM_COPY) {
        cpSync(data, copy, { recursive: true, filter: (path) => !statSync(path).isSocket() });
        await survivor.serve().untilLogged(READY);
      }
      await Promise.all(old.map((each) => each.untilServing()));
      await old[0].run("cluster certificates --rotate-ca --drop-old-clients --yes");
      for (const each of old) await each.kill();
      if (name === FROM_COPY) {
        await survivor.kill();
        rmSync(data, { recursive: true });
        renameSync(copy, data);
      }
      await recover(survivor);
      await survivor.run("cluster client since");
      const [dropped, since] = [await writerWith("dropped"), await writerWith("since")];

      old[0].server = [NODE, release(RELEASE_1_0_0), "serve"];
      await old[0].serve().untilExited();
      assert.match(await startJoining(old[0]).untilExited(), /cannot join it safely: upgrade this machine/);
      await old[1].serve().untilExited();
      await startJoining(old[1]).untilLogged(/this member votes now/);
      await assert.rejects(dropped.store.put("key", "", { timeout: "2s" }));
      await dropped.stop();
      await follow(/has missed a rotation.*?(cluster certificates --rotate-ca)/);
      await startJoining(old[0]).untilLogged(/this member votes now/);
      await since.verify(t);
      await follow(/has missed a rotation.*?(cluster certificates --drop-old-clients)/);
      await untilHealthy(survivor);
    });
  });
}
