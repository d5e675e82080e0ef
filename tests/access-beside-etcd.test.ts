/** `quorate access` against etcd, and in clusters with a member of etcd or of the last release. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "@quorate/client";
import { methods } from "@quorate/client/cluster";
import { AccessCommand } from "./harness/access-command.ts";
import { type Program, withCluster } from "./harness/cluster.ts";
import { CHEAP_PASSWORDS, NODE, runQuorate } from "./harness/processes.ts";
import { pathOf, without } from "./harness/programs.ts";
import { Etcdctl } from "./harness/third-party-clients.ts";
import { release, withoutReleases } from "./upgrades/release-builder.ts";

/** The last release without limits. */
const RELEASE_1_3_0 = "067a5df9c";
const FILE = "roles:\n  pay: { write: [pay/] }\nusers:\n  root: [root]\n  shop: [pay]\n";
const LIMITED = FILE.replace("[pay/]", "[pay/], limits: { leases: 5 }");

for (const program of ["etcd", "etcd-3.5.16"] as const) {
  test(`export and apply work against ${program}`, { skip: without(program, "etcdctl") }, () =>
    withCluster(
      { size: 1, program: [pathOf(program)], flags: [CHEAP_PASSWORDS], hasProductionDefaults: true },
      async (cluster) => {
        const { clientUrl } = cluster.members[0]!;
        const access = new AccessCommand(clientUrl, "--user=root:secret");
        const etcdctl = new Etcdctl(clientUrl, ["--user=root:secret"]);
        assert.match((await access.apply(FILE)).stdout, /Applied 3 changes/);

        await using store = connect(clientUrl);
        const anonymous = store.core.cluster;
        await anonymous.call(methods.userAdd, { name: "empty", password: "" });
        await anonymous.call(methods.userGrantRole, { user: "empty", role: "root" });
        await anonymous.call(methods.authEnable, {});

        // This is why a new user gets an unknown password, and not an empty one.
        const { token } = await anonymous.call(methods.authenticate, { name: "empty", password: "" });
        for (const name of ["root", "shop"]) {
          await assert.rejects(anonymous.call(methods.authenticate, { name, password: "" }), /authentication failed/);
        }

        const passwd = ["ctl", "user", "passwd", "root", "--interactive=false", `--endpoints=${clientUrl}`];
        assert.equal((await runQuorate([...passwd, `--auth-jwt-token=${token}`], { input: "secret\n" })).code, 0);
        await etcdctl.ok(["user", "passwd", "shop", "--interactive=false"], "word\n");
        await new Etcdctl(clientUrl, ["--user=shop:word"]).ok(["put", "pay/a", "1"]);

        for (const grant of ["read a c", "write a", "read a", "read a", "read --from-key z", "write quorate:observe"]) {
          await etcdctl.ok(["role", "grant-permission", "pay", ...grant.split(" ")]);
        }
        const exported = await access.run("export");
        assert.match((await access.apply(exported.stdout, "--prune")).stdout, /^Nothing to change/);

        assert.match(
          (await access.apply(FILE.replaceAll("pay:", "p:").replace("[pay]", "[p]"), "--prune")).stdout,
          /Applied 4/,
        );
        assert.equal(await etcdctl.ok(["role", "list"]), "p\n");
        assert.match((await access.apply(LIMITED)).stderr, /would get around limits: m1 runs etcd 3\./);
      },
    ),
  );
}

const OTHERS: readonly { name: string; skip: string | false; program(): Program }[] = [
  { name: "etcd 3.", skip: without("etcd 3.6"), program: () => [pathOf("etcd")] },
  {
    name: "Quorate 1.3.0",
    skip: withoutReleases(RELEASE_1_3_0),
    program: () => [NODE, release(RELEASE_1_3_0), "serve"],
  },
];

for (const { name, skip, program } of OTHERS) {
  test(`beside ${name}, a limit can be removed, but nothing can be limited or suspended`, { skip }, () =>
    withCluster({ size: 1, flags: [CHEAP_PASSWORDS] }, async (cluster) => {
      const access = new AccessCommand(cluster.members[0]!.clientUrl);
      assert.equal((await access.apply(LIMITED)).code, 0);
      const before = (await access.run("export")).stdout;
      await cluster.promote(await cluster.add({ isLearner: true, program: program() }));

      const raised = await access.apply(`${LIMITED.replace("5", "6")}  ann: []\n`);
      for (const { code, stderr } of [raised, await access.run("suspend", "shop")]) {
        assert.equal(code, 1);
        assert.ok(stderr.includes(`: m2 runs ${name}`), stderr);
      }
      assert.equal((await access.run("export")).stdout, before);

      assert.match((await access.apply(FILE)).stdout, /- leases 5\n.*Applied 1 change/s);
    }),
  );
}
