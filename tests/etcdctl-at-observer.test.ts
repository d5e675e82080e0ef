/** Runs etcd's etcdctl against an observer, for commands that involve more than one read or write. */
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { Cluster, type ClusterMember, STABLE_LEADER } from "./harness/cluster.ts";
import { runQuorate, SHORT_TTL_SECONDS, until } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";
import { Etcdctl } from "./harness/third-party-clients.ts";

describe("etcdctl at an observer", { skip: without("etcdctl 3.6") }, () => {
  let cluster: Cluster;
  let observer: ClusterMember;
  let atObserver: Etcdctl;
  let atVoter: Etcdctl;

  before(async () => {
    cluster = await Cluster.make({ size: 2, flags: [STABLE_LEADER] });
    for (const member of cluster.members) await member.start();
    await cluster.untilHealthy();
    observer = await cluster.observe();
    await observer.untilHealthy();
    atObserver = new Etcdctl(observer.clientUrl);
    atVoter = new Etcdctl(cluster.members[0]!.clientUrl);
  });

  after(async () => {
    await Promise.all([atObserver?.stopAll(), atVoter?.stopAll()]);
    await cluster.dispose();
  });

  async function countAtVoter(prefix: string): Promise<number> {
    return (await atVoter.json<{ count?: number }>(["get", "--prefix", prefix])).count ?? 0;
  }

  for (const [command, ...words] of [["lock"], ["elect", "proposal"]] as const) {
    it(`${command} waits for the holder at a voter, and follows it`, async () => {
      const holder = atVoter.start([command, command, ...words]);
      await holder.line();
      const waiter = atObserver.start([command, command, ...words]);
      await until("both stand in the queue", async () => (await countAtVoter(`${command}/`)) === 2);
      assert.deepEqual(waiter.printed, []);
      await holder.stop("SIGINT");
      assert.match(await waiter.line(), new RegExp(`^${command}/`));
      await waiter.stop("SIGINT");
      assert.equal(await countAtVoter(`${command}/`), 0);
    });
  }

  it("lease keep-alive keeps a key beyond its TTL, but only while the command runs", async () => {
    const lease = (await atObserver.ok(["lease", "grant", `${SHORT_TTL_SECONDS}`])).split(" ")[1]!;
    const keeper = atObserver.start(["lease", "keep-alive", lease]);
    await atObserver.ok(["put", "leased", "x", `--lease=${lease}`]);
    // It renews three times in each TTL, so the fourth renewal comes a TTL after the first.
    await keeper.lines(4);
    assert.match(await atObserver.ok(["lease", "timetolive", "--keys", lease]), /attached keys\(\[leased\]\)/);
    await keeper.stop();
    await until("the key has ended", async () => (await observer.calls.get("leased")) === undefined);
  });

  it("snapshot save gets a whole backup, and defrag and alarm work", async () => {
    const revision = await cluster.members[0]!.calls.put("saved", "x");
    await atObserver.ok(["get", "saved"]);
    await atObserver.ok(["defrag"]);
    const file = join(observer.directory, "backup.db");
    await atObserver.ok(["snapshot", "save", file]);
    const { stdout } = await runQuorate(["utl", "snapshot", "status", file, "--write-out=json"]);
    assert.equal(JSON.parse(stdout).revision, revision);
    for (const verb of ["list", "disarm"]) assert.equal(await atObserver.ok(["alarm", verb]), "");
  });

  it("member list names the members, and move-leader needs the leader's address, as at a follower", async () => {
    assert.equal(await atObserver.ok(["member", "list"]), await atVoter.ok(["member", "list"]));
    const [leader, follower] = [await cluster.leader(), await cluster.follower()];
    const move = ["move-leader", (await follower.id()).toString(16)];
    assert.match((await atObserver.run(move)).stderr, /no leader endpoint given/);
    await atObserver.ok([...move, `--endpoints=${leader.clientUrl}`]);
    assert.equal(await cluster.leader(), follower);
  });

  it("users can be created and log in, with simple and with signed tokens", async () => {
    for (const command of [
      "user add root:secret",
      "user grant-role root root",
      "role add reader",
      "role grant-permission reader read saved",
      "user add alice:wonderland",
      "user grant-role alice reader",
    ]) {
      await atObserver.ok(command.split(" "));
    }
    await atVoter.ok(["auth", "enable"]);
    await observer.end("SIGKILL");
    observer.environment = { ETCD_ROOT_PASSWORD: "secret" };
    await observer.start();
    await observer.untilHealthy();

    const assertRights = async (value: string): Promise<void> => {
      await atObserver.ok(["--user=root:secret", "put", "saved", value]);
      assert.equal(await atObserver.ok(["--user=alice:wonderland", "get", "saved"]), `saved\n${value}\n`);
      assert.match(
        (await atObserver.run(["--user=alice:wonderland", "put", "saved", "x"])).stderr,
        /permission denied/,
      );
      assert.match((await atObserver.run(["--user=alice:wrong", "get", "saved"])).stderr, /authentication failed/);
      assert.match((await atObserver.run(["get", "saved"])).stderr, /user name is empty/);
    };
    await assertRights("simple");

    const key = join(observer.directory, "token-key");
    writeFileSync(key, "a secret that all members share");
    for (const member of [...cluster.members, observer]) {
      await member.end("SIGKILL");
      await member.start([`--auth-token=jwt,sign-method=HS256,priv-key=${key}`]);
    }
    await observer.untilHealthy();
    await assertRights("signed");
  });
});
