import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { withoutNamespaces } from "../harness/network.ts";
import { formCluster, READY, VOTES, withMachines } from "./simulated-machines.ts";

test(
  "a sole survivor without the CA key is rescued with a CA through which others can join",
  {
    skip: withoutNamespaces(),
  },
  (t) =>
    withMachines(t, async (machines) => {
      const [a, b, c] = [await machines.add(), await machines.add(), await machines.add()];
      await formCluster([a, b]);
      await b.run("put k v");
      await Promise.all([a.kill(), b.kill()]);
      rmSync(join(b.dataDirectory, "authority/authority.key"), { force: true });
      assert.match(await b.run("cluster rescue --yes"), /create a new CA/);
      await b.serve(["--address", b.address]).untilLogged(READY);
      await c.serve(["--join", b.token()]).untilLogged(VOTES);
      assert.equal(await c.run("get k --print-value-only"), "v\n");
    }),
);
