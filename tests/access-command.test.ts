/** `quorate access` against three members with signed tokens, which every step of a plan makes old. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { AccessError, connect, type Store } from "@quorate/client";
import { methods } from "@quorate/client/cluster";
import type * as testing from "../packages/library/src/testing.ts";
import { AccessCommand } from "./harness/access-command.ts";
import { CTL_TIMEOUTS, libraryModule, MAIN, NODE, RunningCommand, runQuorate, until } from "./harness/processes.ts";

const { TestCluster }: typeof testing = await import(libraryModule("testing"));

const FILE = `roles:
  pay: { write: [pay/], read: [config/], limits: { storage: 10kB } }
users:
  admin: [root]
  shop: [pay]
`;

describe("quorate access", () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-access-"));
  let cluster: testing.TestCluster;
  let access: AccessCommand;

  const userFlag = (name: string): string => `--user=${name}:${cluster.credentials(name).password}`;
  const connectAs = (name: string): Store => connect(cluster.endpoints, cluster.credentials(name));

  async function apply(text: string): Promise<string> {
    const { code, stdout, stderr } = await access.apply(text, "--prune");
    assert.equal(code, 0, stderr);
    return stdout;
  }

  before(async () => {
    writeFileSync(join(directory, "secret"), "a secret of at least thirty-two bytes");
    writeFileSync(join(directory, "access.yaml"), FILE);
    const flags = [`--auth-token=jwt,sign-method=HS256,priv-key=${join(directory, "secret")},ttl=10m`];
    cluster = await TestCluster.start({ flags, access: join(directory, "access.yaml") });
    access = new AccessCommand(cluster.endpoints[0]!, userFlag("admin"));
  });
  after(async () => {
    await cluster?.close();
    rmSync(directory, { recursive: true });
  });

  it("denies a program nothing while its role is renamed and its prefixes change", async () => {
    await using shop = connectAs("shop");
    let isApplied = false;
    const writing = (async () => {
      while (!isApplied) await shop.put("pay/a/key", "1");
    })();
    writing.catch(() => {});

    await apply(
      FILE.replace("pay: { write: [pay/]", "payments: { write: [pay/a/, other/]").replace("[pay]", "[payments]"),
    );
    await assert.rejects(shop.put("pay/b", "1"), AccessError);
    await apply(FILE);
    isApplied = true;
    await writing;
  });

  it("refuses to lock out its caller, whether that has a password or a token", async () => {
    await using admin = connectAs("admin");
    const { password } = cluster.credentials("admin");
    const { token } = await admin.core.cluster.call(methods.authenticate, { name: "admin", password });

    for (const command of [access, new AccessCommand(cluster.endpoints[0]!, `--auth-jwt-token=${token}`)]) {
      const { code, stderr } = await command.apply("users: { shop: [] }", "--prune");
      assert.equal(code, 1);
      assert.match(stderr, /nothing was changed, because the plan would take the role root from admin, its caller/);
    }
    assert.match(await apply(FILE), /^Nothing to change/);
  });

  it("keeps a user suspended through export and apply, until it is resumed", async () => {
    await using shop = connectAs("shop");
    assert.equal((await access.run("suspend", "shop")).code, 0);
    const exported = await access.run("export");
    assert.doesNotMatch(exported.stdout, /suspended/);
    assert.match(exported.stderr, /^Suspended until .*: shop\./);
    assert.equal((await access.apply(exported.stdout, "--prune", "--dry-run", "--exit-code")).code, 0);

    await apply(FILE.replace("[pay]", "[]"));
    assert.match(await apply(FILE), /Suspended until/);
    await assert.rejects(shop.get("pay/a/key"), AccessError);

    assert.equal((await access.run("resume", "shop")).code, 0);
    await shop.put("pay/a/key", "2");
  });

  it("stops at a signal, and a rerun finishes the plan", async () => {
    const prefixes = Array.from({ length: 1000 }, (_, i) => `many/${i}/`);
    const text = FILE.replace("roles:", `roles:\n  many: { read: [${prefixes.join(", ")}] }`);
    const args = ["access", "apply", "-", "--yes", `--endpoints=${cluster.endpoints[0]}`, userFlag("admin")];
    await using root = connectAs("root");
    using command = new RunningCommand(NODE, [MAIN, ...args, ...CTL_TIMEOUTS]);
    command.child.stdin!.end(text);

    await until("the role exists", async () =>
      (await root.core.cluster.call(methods.roleList, {})).roles.includes("many"),
    );
    const { code, stderr } = await command.stop("SIGINT");
    assert.equal(code, 5);
    assert.match(stderr, /Stopped: made \d+ of 1,001 steps\. A rerun finishes it\./);

    assert.match(await apply(text), /Applied 1 change/);
    await apply(FILE);
  });

  it("promises no rerun of an import that a permission or a limit refuses", async () => {
    const importAs = (prefix: string, input: string) =>
      runQuorate(
        ["import", prefix, "--yes", `--endpoints=${cluster.endpoints[0]}`, userFlag("shop"), ...CTL_TIMEOUTS],
        { input },
      );

    const denied = await importAs("config/", "a: 1");
    assert.match(
      denied.stderr,
      /^Stopped: applied 0 of 1 change\. The cluster refuses the rest\.\n.*permission denied\n.*"config\/a"/,
    );
    const limited = await importAs("pay/", `a: ${"x".repeat(20_000)}`);
    assert.match(
      limited.stderr,
      /^Stopped: applied 0 of 1 change\. The cluster refuses the rest\.\n.*over the storage limit/,
    );
    assert.doesNotMatch(denied.stdout + denied.stderr + limited.stdout + limited.stderr, /rerun|take it back/);
  });

  it("says that two roles with storage limits on the same keys can stop each other", async () => {
    const roles = {
      all: { write: [""], limits: { storage: "1MB" } },
      one: { write: ["one/"], limits: { storage: "1MB" } },
    };
    const { stdout } = await access.apply(JSON.stringify({ roles }), "--dry-run");
    assert.match(stdout, /^Role all shares keys with .*one.*\. When one reaches/m);
  });

  it("sets a limit while a member is down, and says that it could not ask it", async () => {
    await cluster.members[2]!.stop();
    const stdout = await apply(FILE.replace("10kB", "3TB"));
    assert.match(stdout, /^Member m3 could not be asked\./m);
    assert.match(stdout, /^The storage limits add up to 3\.0 TB, which exceeds the quota of 2\.1 GB\./m);
  });
});
