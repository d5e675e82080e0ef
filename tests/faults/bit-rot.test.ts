/** Flips a byte in each kind of database file, with and without other members to repair it from. */
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import { PutRequest, PutResponse, TxnRequest, TxnResponse } from "@quorate/api/messages";
import { StatusCode } from "@quorate/rpc";
import { DICTIONARY_BYTES_MAX } from "../../packages/mvcc/src/storage/compression.ts";
import { type Cluster, type ClusterMember, SharedCluster, withCluster } from "../harness/cluster.ts";
import { freePorts, runQuorate, until } from "../harness/processes.ts";
import { Load } from "./load.ts";
import { sameHash, verify } from "./verify.ts";

const KEYS = 300;
const MENDED = "repaired the database with a copy";
const LOST = { code: StatusCode.DataLoss, message: /database is damaged at revisions? \d+/ };

/** Values that are similar enough to train a compression dictionary, and varied enough to fill many blocks. */
const storedAt = (i: number): string =>
  `${"the same for all ".repeat(10)}${createHash("sha512").update(`${i}`).digest("hex")}`;

async function fill({ calls }: ClusterMember): Promise<void> {
  const all = Array.from({ length: KEYS }, (_, i) => [`rot/${i}`, storedAt(i)] as const);
  // A commit closes a block. Writing the first keys in one revision keeps them in the block to be corrupted, whenever
  // commits happen.
  const success = all
    .splice(0, 10)
    .map(([key, value]) => ({ requestPut: { key: Buffer.from(key), value: Buffer.from(value) } }));
  await calls.unary("etcdserverpb.KV/Txn", TxnRequest, TxnResponse, { success });
  await Promise.all(all.map(([key, value]) => calls.put(key, value)));
}

const inMember = (member: ClusterMember, name = ""): string => join(member.directory, "data/member", name);
const databasesOf = (member: ClusterMember): string[] =>
  readdirSync(inMember(member)).filter((name) => /^db/.test(name));

/** Where a byte is flipped: the file's name, or its ending for the oldest such file, and the offset, from the end if negative. */
const PLACES = {
  block: [".rev", DICTIONARY_BYTES_MAX + 50],
  "later block": [".rev", DICTIONARY_BYTES_MAX + 20_000],
  dictionary: [".rev", 10],
  manifest: ["manifest", -10],
  version: ["version", 3],
} as const;

/** The tail of each member's log output at the last byte flip. */
const logEnds = new WeakMap<ClusterMember, string>();

/** Returns what the member has logged since the last byte flip. */
const logOf = (member: ClusterMember): string => member.log.split(logEnds.get(member)!).at(-1)!;

function flip(member: ClusterMember, place: keyof typeof PLACES): void {
  logEnds.set(member, member.log.slice(-1000));
  const [ending, offset] = PLACES[place];
  const directory = inMember(member, databasesOf(member)[0]);
  const path = join(
    directory,
    readdirSync(directory)
      .sort()
      .find((name) => name.endsWith(ending))!,
  );
  const bytes = readFileSync(path);
  bytes[offset < 0 ? bytes.length + offset : offset]! ^= 0x10;
  writeFileSync(path, bytes);
}

async function restartWith(member: ClusterMember, change: () => void): Promise<void> {
  await member.end("SIGTERM");
  change();
  await member.start();
}

const untilLogged = (member: ClusterMember, text: string): Promise<unknown> =>
  until(`${member.name} logs "${text}"`, async () => logOf(member).includes(text));

/** Proposes an entry whose first application must read a record from the oldest block. */
const touch = ({ calls }: ClusterMember): Promise<unknown> =>
  calls.unary("etcdserverpb.KV/Put", PutRequest, PutResponse, { key: Buffer.from("rot/1"), ignoreValue: true });

async function assertMended(cluster: Cluster, member: ClusterMember): Promise<void> {
  const id = await member.id();
  await untilLogged(member, MENDED);
  await cluster.untilHealthy();
  const { header, errors } = await member.status();
  assert.deepEqual([header!.memberId, errors], [id, []]);
  assert.equal(await member.calls.get("rot/0"), storedAt(0));
  await sameHash(cluster);
  assert.equal(databasesOf(member).length, 1);
  for (const name of ["damaged", "mending", "mended", "../aside"]) assert.ok(!existsSync(inMember(member, name)), name);
}

describe("bit rot with authentication on, and without peer certificates", { timeout: 600_000 }, () => {
  it("is repaired once the member has root's password, which its log asks for", () =>
    withCluster({ size: 3 }, async (cluster) => {
      const leader = await cluster.leader();
      await fill(leader);
      for (const words of ["user add root:secret", "user grant-role root root", "auth enable"])
        assert.equal((await runQuorate(["ctl", `--endpoints=${leader.clientUrl}`, ...words.split(" ")])).code, 0);

      const member = cluster.members.find((each) => each !== leader)!;
      await restartWith(member, () => flip(member, "version"));
      await untilLogged(member, "set ETCD_ROOT_PASSWORD");

      await member.end("SIGKILL");
      member.environment = { ETCD_ROOT_PASSWORD: "secret" };
      await member.start();
      await untilLogged(member, MENDED);
    }));
});

// covers: X-01
describe("bit rot in a three-member cluster", { timeout: 600_000 }, () => {
  // A snapshot from the leader would replace the database before the corruption is detected.
  const shared = new SharedCluster(() => ({ size: 3, flags: ["--snapshot-catchup-entries=100000"] }));
  const filled = new WeakSet<Cluster>();
  const scene = (test: (cluster: Cluster) => Promise<void>) => () =>
    shared.with(async (cluster) => {
      if (!filled.has(cluster)) await fill(await cluster.leader());
      filled.add(cluster);
      for (const member of cluster.members) await member.id();
      await test(cluster);
    });
  after(() => shared.dispose());

  it(
    "in a block is never served by the leader, which repairs itself under load",
    scene(async (cluster) => {
      const member = await cluster.follower();
      const load = new Load(cluster);
      await load.untilAnswered(50);
      // From then on its watchers do not read the oldest revisions.
      const revision = (await member.status()).header!.revision;
      for (const watcher of load.watchers) await watcher.untilSeen(revision);
      await restartWith(member, () => flip(member, "block"));
      await cluster.untilHealthy();
      await cluster.lead(member);
      await assert.rejects(member.calls.get("rot/0"), LOST);
      assert.match(logOf(member), /"the database is corrupt".*"first-revision":2,.*\.rev/);
      await untilLogged(member, MENDED);
      assert.match(cluster.members.map(({ log }) => log).join(), /sending the database.*"remote-addr":"[^"]*\d:\d+"/);
      await verify(cluster, load);
      await assertMended(cluster, member);
    }),
  );

  it(
    "in data that an entry needs halts the member, and the entry is applied after the repair",
    scene(async (cluster) => {
      const member = await cluster.follower();
      await restartWith(member, () => flip(member, "block"));
      await cluster.untilHealthy();
      await touch(await cluster.leader());
      await assertMended(cluster, member);
      assert.match(logOf(member), /cannot continue with its database/);
    }),
  );

  it(
    "in a dictionary is repaired at startup, with a database that is ahead of the member's WAL",
    scene(async (cluster) => {
      const member = await cluster.follower();
      await member.end("SIGTERM");
      await touch(await cluster.leader());
      flip(member, "dictionary");
      rmSync(inMember(member, "index"), { force: true });
      await member.start();
      await assertMended(cluster, member);
    }),
  );

  it(
    "in a version and a manifest at once is repaired at startup from the third member, without a leader",
    scene(async (cluster) => {
      const [first, second] = cluster.members as [ClusterMember, ClusterMember];
      await sameHash(cluster);
      await Promise.all([first.end("SIGTERM"), second.end("SIGTERM")]);
      flip(first, "version");
      flip(second, "manifest");
      await Promise.all([first.start(), second.start()]);
      for (const member of [first, second]) await assertMended(cluster, member);
    }),
  );

  it(
    "found at startup does not block probes while the member waits for the others",
    scene(async (cluster) => {
      const [first, ...others] = cluster.members as [ClusterMember, ...ClusterMember[]];
      await Promise.all(cluster.members.map((member) => member.end("SIGTERM")));
      flip(first, "version");
      const probes = `http://${first.host.address}:${(await freePorts()).client}`;
      await first.start([`--listen-metrics-urls=${probes}`]);
      await untilLogged(first, "the database is corrupt");
      const statusOf = (path: string) =>
        fetch(probes + path).then(
          ({ status }) => status,
          () => null,
        );
      await until("it says that it lives", async () => (await statusOf("/livez")) === 200);
      assert.equal(await statusOf("/readyz"), 503);
      await Promise.all(others.map((member) => member.start()));
      await assertMended(cluster, first);
    }),
  );

  it(
    "is repaired on the next start if the member exited between two steps",
    scene(async (cluster) => {
      const member = await cluster.follower();
      await restartWith(member, () => {
        const name = databasesOf(member)[0]!;
        mkdirSync(inMember(member, "mended"));
        cpSync(inMember(member, name), inMember(member, `mended/${name}`), { recursive: true });
        flip(member, "manifest");
        renameSync(inMember(member, name), inMember(member, `mended/damaged-${name}`));
      });
      await assertMended(cluster, member);
      assert.doesNotMatch(logOf(member), /fetching an intact database/);
    }),
  );

  it(
    "in different blocks of every member loses no database, and the members keep running",
    scene(async (cluster) => {
      const [first, ...others] = cluster.members as [ClusterMember, ...ClusterMember[]];
      await Promise.all(cluster.members.map((member) => member.end("SIGTERM")));
      flip(first, "later block");
      for (const member of others) flip(member, "block");
      const before = cluster.members.map(databasesOf);
      await Promise.all(cluster.members.map((member) => member.start()));
      await cluster.untilHealthy();
      await assert.rejects(others[0]!.calls.get("rot/0"), LOST);
      await until("all know of their damage", async () =>
        cluster.members.every((member) => existsSync(inMember(member, "damaged"))),
      );
      await until("a write is answered", () =>
        first.calls.put("rot/more").then(
          () => true,
          () => false,
        ),
      );
      await cluster.untilHealthy();
      assert.equal(await first.calls.get("rot/0"), storedAt(0));
      assert.deepEqual(cluster.members.map(databasesOf), before);
    }),
  );
});

describe("bit rot in a single-member cluster", { timeout: 600_000 }, () => {
  it("is reported to clients and the operator, and is never saved", () =>
    withCluster({ size: 1 }, async ({ members: [member] }) => {
      assert.ok(member !== undefined);
      await fill(member);
      await restartWith(member, () => flip(member, "block"));
      await member.untilHealthy();
      const backup = join(member.directory, "backup.db");
      const saving = await runQuorate(["ctl", `--endpoints=${member.clientUrl}`, "snapshot", "save", backup]);
      assert.match(saving.stderr, LOST.message);
      assert.ok(saving.code !== 0 && !existsSync(backup));
      await assert.rejects(member.calls.get("rot/0"), LOST);
      assert.equal(await member.calls.get(`rot/${KEYS - 1}`), storedAt(KEYS - 1));
      await member.calls.put("rot/more");
      const status = await runQuorate(["cluster", "status", `--endpoints=${member.clientUrl}`]);
      assert.match(status.stdout, /The database of \S+ is corrupt at revisions? 2\b/);
      assert.notEqual(status.code, 0);
      assert.match(await (await fetch(`${member.clientUrl}/metrics`)).text(), /^quorate_database_damaged 1$/m);
      assert.match(
        logOf(member),
        /overwrite or delete the corrupt keys.*"command":"quorate cluster rescue --data-dir /,
      );

      const assertEnds = async (reason: RegExp): Promise<void> => {
        assert.equal((await member.ended()).code, 1);
        assert.match(logOf(member), new RegExp(`${reason.source}.*quorate cluster rescue --data-dir `));
      };
      await assert.rejects(touch(member));
      await assertEnds(/server failed.*cannot be applied.*\.rev.*revisions? 2\b/);
      await member.start();
      await assertEnds(/cannot start: .*cannot be applied.*revisions? 2\b/);
      rmSync(inMember(member, "index"));
      for (const [place, reason] of [
        ["dictionary", /\.rev/],
        ["manifest", /manifest/],
        ["version", /version/],
      ] as const) {
        flip(member, place);
        await member.start();
        await assertEnds(new RegExp(`cannot start: .*${reason.source} is damaged`));
      }
    }));
});
