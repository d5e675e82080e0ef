import assert from "node:assert/strict";
import { test } from "node:test";
import { clusterIdOf, idText, type Member, memberIdOf } from "@quorate/membership";
import { decodeConfChange } from "@quorate/raft";
import { type Config, configOf } from "../../../host/src/config/config.ts";
import {
  type Bootstrap,
  BootstrapError,
  bootstrapEntries,
  bootstrapHardState,
} from "../../../member/src/startup/bootstrap.ts";
import { discoverAgain, discoverCluster } from "./discover-cluster.ts";
import { FakeDiscoveryDeps } from "./testing/fake-discovery-deps.ts";

const A = "http://10.0.0.1:2380";
const B = "http://10.0.0.2:2380";
const C = "http://10.0.0.3:2380";
const THREE = `a=${A},b=${B},c=${C}`;

/** Returns the configuration of a member "a" at URL A, with additional flags. */
function config(settings: Record<string, string> = {}): Config {
  const given = { name: "a", "initial-advertise-peer-urls": A, ...settings };
  return configOf(new Map(Object.entries(given)), true);
}

function discover(settings: Record<string, string>, deps = new FakeDiscoveryDeps()): Promise<Bootstrap> {
  return deps.run(discoverCluster(config(settings), deps));
}

async function refuses(settings: Record<string, string>, message: string, deps?: FakeDiscoveryDeps): Promise<void> {
  await assert.rejects(discover(settings, deps), new BootstrapError(message));
}

function member(id: bigint, peerUrls: readonly string[], fields: Partial<Member> = {}): Member {
  return { id, peerUrls, isLearner: false, name: "", clientUrls: [], ...fields };
}

test("a new cluster's member IDs derive from the URLs and the token, and the members are sorted by ID", async () => {
  const found = await discover({ "initial-cluster": THREE, "initial-cluster-token": "t" });
  const ids = [A, B, C].map((url) => memberIdOf([url], "t"));
  assert.equal(found.kind, "new");
  assert.equal(found.memberId, ids[0]);
  assert.equal(found.clusterId, clusterIdOf(ids));
  assert.equal(found.token, "t");
  assert.deepEqual(
    found.members.map((each) => each.id),
    [...ids].sort((a, b) => (a < b ? -1 : 1)),
  );
  assert.deepEqual(
    found.members.find((each) => each.name === "b"),
    member(ids[1]!, [B], { name: "b" }),
  );
});

test("a new cluster's Raft log begins with one entry per member, identical on every member", async () => {
  const found = await discover({ "initial-cluster": THREE });
  const entries = bootstrapEntries(found);
  assert.deepEqual(
    entries.map((each) => [each.term, each.index]),
    [
      [1, 1],
      [1, 2],
      [1, 3],
    ],
  );
  const changes = entries.map((each) => decodeConfChange(each.data));
  assert.deepEqual(
    changes.map((each) => [each.id, each.type, each.nodeId]),
    found.members.map((each) => [0n, 0, each.id]),
  );
  const [first] = found.members;
  assert.equal(
    Buffer.from(changes[0]!.context).toString(),
    `{"id":${first!.id},"peerURLs":["${first!.peerUrls[0]}"],"name":"${first!.name}"}`,
  );
  assert.deepEqual(bootstrapHardState(entries), { term: 1, vote: 0n, commit: 3 });
  assert.deepEqual(bootstrapEntries({ ...found, kind: "join" }), []);
});

test("a member finds itself in a list that was written over several lines", async () => {
  const list = { "initial-cluster": `b=${B},\n  a=${A}`, "initial-cluster-token": "t" };
  assert.equal((await discover(list)).memberId, memberIdOf([A], "t"));
});

test("an initial cluster that does not match this member is rejected with etcd's message", async () => {
  const other = "http://10.0.0.9:2380";
  await refuses({ "initial-cluster": `b=${B}` }, `couldn't find local name "a" in the initial cluster configuration`);
  await refuses({ "initial-cluster": "" }, `couldn't find local name "a" in the initial cluster configuration`);
  await refuses(
    { "initial-cluster": `a=${other}` },
    `--initial-cluster has a=${other} but missing from --initial-advertise-peer-urls=${A} ` +
      `(resolved urls: "${A}" != "${other}")`,
  );
  await refuses(
    { "initial-cluster": `a=${A},a=${other}` },
    `--initial-cluster has a=${other} but missing from --initial-advertise-peer-urls=${A} ` +
      `(len(["${A}"]) != len(["${A}" "${other}"]))`,
  );
  await refuses(
    { "initial-cluster": `a=${A}`, "initial-advertise-peer-urls": `${other},${A}` },
    `--initial-advertise-peer-urls has ${other} but missing from --initial-cluster=a=${A},a=${other}`,
  );
  await refuses(
    { "initial-cluster": `a=${A},a=${A}` },
    `failed to resolve ${A} to match --initial-cluster=a=${A} (len(["${A}"]) != len(["${A}" "${A}"]))`,
  );
  await refuses({ "initial-cluster": `b=${A},a=${A}` }, `initial cluster a=${A},b=${A} has duplicate url`);
});

test("advertised URLs match the configured ones if their hosts resolve to the same addresses", async () => {
  const deps = new FakeDiscoveryDeps();
  deps.hosts.set("a.example", ["fd00::1", "10.0.0.1"]);
  const found = await discover({ "initial-cluster": "a=http://a.example:2380" }, deps);
  // The id comes from the configured URLs, which the others see.
  assert.equal(found.memberId, memberIdOf(["http://a.example:2380"], "etcd-cluster"));
  deps.hosts.set("a.example", ["10.0.0.7"]);
  await refuses(
    { "initial-cluster": "a=http://a.example:2380" },
    `--initial-cluster has a=http://a.example:2380 but missing from --initial-advertise-peer-urls=${A} ` +
      `(resolved urls: "${A}" != "http://10.0.0.7:2380")`,
    deps,
  );
});

// covers: LI-09 (etcd#14573)
test("a hostname that does not resolve is retried for 30 seconds", async () => {
  const deps = new FakeDiscoveryDeps();
  const began = deps.clock.nowMs;
  await refuses(
    { "initial-cluster": "a=http://nowhere:2380" },
    `--initial-cluster has a=http://nowhere:2380 but missing from --initial-advertise-peer-urls=${A} ` +
      `(failed to resolve "http://nowhere:2380" (lookup nowhere: no such host))`,
    deps,
  );
  assert.equal(deps.clock.nowMs - began, 29_000);
  assert.equal(deps.lookedUp.length, 30);
  const late = new FakeDiscoveryDeps();
  late.clock.after(5_500, () => late.hosts.set("late", ["10.0.0.1"]));
  assert.equal((await discover({ "initial-cluster": "a=http://late:2380" }, late)).kind, "new");
});

// covers: LI-08 (etcd#15187)
test("localhost equals only itself, and an IPv6 address equals all its spellings", async () => {
  await refuses(
    { "initial-cluster": "a=http://127.0.0.1:2380", "initial-advertise-peer-urls": "http://localhost:2380" },
    "--initial-cluster has a=http://127.0.0.1:2380 but missing from " +
      "--initial-advertise-peer-urls=http://localhost:2380 " +
      '(resolved urls: "http://localhost:2380" != "http://127.0.0.1:2380")',
  );
  const found = await discover({
    "initial-cluster": "a=http://[fd00:0::1]:2380",
    "initial-advertise-peer-urls": "http://[FD00::0001]:2380",
  });
  assert.equal(found.kind, "new");
});

// covers: MB-07
test("a member that has started before cannot bootstrap again on an empty disk", async () => {
  const ids = [A, B, C].map((url) => memberIdOf([url], "etcd-cluster"));
  const listed = (clientUrls: string[]): Member[] => [
    member(ids[1]!, [B]),
    member(ids[0]!, [A], { name: "a", clientUrls }),
  ];
  const deps = new FakeDiscoveryDeps();
  deps.fakePeers.set(B, { clusterId: 1n, members: [] });
  deps.fakePeers.set(C, { clusterId: 1n, members: listed(["http://a:1"]) });
  await refuses({ "initial-cluster": THREE }, `member ${idText(ids[0]!)} has already been bootstrapped`, deps);
  assert.deepEqual(deps.asked, [`members ${B} 1000`, `members ${C} 1000`]);
  // A member that the others know, but that has never published its URLs, has not run yet.
  deps.fakePeers.set(C, { clusterId: 1n, members: listed([]) });
  assert.equal((await discover({ "initial-cluster": THREE }, deps)).kind, "new");
});

test("a removed member without data does not begin its cluster again, unless a replacement awaits its URL", async () => {
  const flags = { "initial-cluster": THREE };
  const { clusterId } = await discover(flags);
  const deps = new FakeDiscoveryDeps();
  const survivor = member(memberIdOf([C], "etcd-cluster"), [C], { name: "c", clientUrls: ["http://c:1"] });
  deps.fakePeers.set(C, { clusterId, members: [survivor] });
  await assert.rejects(discover(flags, deps), /the cluster has no member at \S+ it was removed.*cluster resize/);
  for (const peer of [
    { clusterId, members: [survivor, member(9n, [A])] },
    { clusterId: 1n, members: [survivor] },
    // This peer has not applied all the entries that add the initial members.
    { clusterId, members: [{ ...survivor, clientUrls: [] }] },
  ]) {
    deps.fakePeers.set(C, peer);
    assert.equal((await discover(flags, deps)).kind, "new");
  }
});

/** Returns a running cluster: members 11 and 12 run at A' and B, and 13, added for C, is the local member "c". */
function running(cluster = "3.7.0", downgrade = false): FakeDiscoveryDeps {
  const members = [
    member(13n, [C]),
    member(11n, [A], { name: "a", clientUrls: ["http://a:1"] }),
    member(12n, [B], { name: "b", clientUrls: ["http://b:1"] }),
  ];
  const deps = new FakeDiscoveryDeps();
  for (const url of [A, B]) deps.fakePeers.set(url, { clusterId: 0xcafen, members, cluster, downgrade });
  return deps;
}

const joining = {
  name: "c",
  "initial-advertise-peer-urls": C,
  "initial-cluster": THREE,
  "initial-cluster-state": "existing",
};

test("a member that joins takes its ids from the running cluster", async () => {
  const deps = running();
  deps.fakePeers.delete(A);
  const found = await discover(joining, deps);
  assert.equal(found.kind, "join");
  assert.equal(found.memberId, 13n);
  assert.equal(found.clusterId, 0xcafen);
  assert.deepEqual(
    found.members.map((each) => each.id),
    [11n, 12n, 13n],
  );
  assert.deepEqual(deps.asked, [
    `members ${A} 10000`,
    `members ${B} 10000`,
    `members ${A} 1000`,
    `members ${B} 1000`,
    `version ${A} 7000`,
    `version ${B} 7000`,
  ]);
  assert.deepEqual(deps.warnings, ["failed to get cluster response", "failed to get version"]);
});

test("a member that joins asks about a downgrade only if the others have a quorum without it", async () => {
  const asked = async (deps: FakeDiscoveryDeps, settings: Record<string, string> = joining): Promise<string[]> => {
    await discover(settings, deps);
    return deps.asked.filter((question) => question.startsWith("downgrade"));
  };
  assert.deepEqual(await asked(running()), [`downgrade ${A} 7000`], "two of three are a quorum");
  const half = running();
  half.fakePeers.delete(A);
  assert.deepEqual(await asked(half), [], "one of three is none");

  const second = { ...joining, "initial-cluster": `a=${A},c=${C}` };
  const pair = (isLearner: boolean): FakeDiscoveryDeps => {
    const deps = new FakeDiscoveryDeps();
    const members = [{ ...member(13n, [C]), isLearner }, member(11n, [A], { name: "a", clientUrls: ["http://a:1"] })];
    deps.fakePeers.set(A, { clusterId: 0xcafen, members, cluster: "3.7.0" });
    return deps;
  };
  assert.deepEqual(await asked(pair(false), second), [], "a single member waits for the second");
  assert.deepEqual(await asked(pair(true), second), [`downgrade ${A} 7000`], "but not for a learner");
});

test("members are matched by their URLs in any order, and hostnames are resolved only if necessary", async () => {
  const deps = running();
  const [old] = deps.fakePeers.values();
  const members = [member(13n, ["http://c2:1", C]), member(11n, ["http://a.example:2380"]), member(12n, [B])];
  for (const url of [A, B]) deps.fakePeers.set(url, { ...old, members });
  deps.hosts.set("a.example", ["10.0.0.1"]);
  const cluster = `c=${C},b=${B},a=${A},c=http://c2:1`;
  const found = await discover({ ...joining, "initial-cluster": cluster }, deps);
  assert.equal(found.memberId, 13n);
  assert.deepEqual(deps.lookedUp, ["a.example"]);
});

test("a running cluster that differs from the configuration is rejected with etcd's message", async () => {
  await refuses(
    joining,
    "cannot fetch cluster info from peer urls: could not retrieve cluster information from the given URLs",
    new FakeDiscoveryDeps(),
  );
  const empty = running();
  for (const url of [A, B]) empty.fakePeers.set(url, { clusterId: 1n, members: [] });
  await refuses(
    joining,
    "cannot fetch cluster info from peer urls: failed to get raft cluster member(s) from the given URLs",
    empty,
  );
  const shown =
    `{ClusterID:cafe Members:[` +
    `&{ID:b RaftAttributes:{PeerURLs:[${A}] IsLearner:false} Attributes:{Name:a ClientURLs:[http://a:1]}} ` +
    `&{ID:c RaftAttributes:{PeerURLs:[${B}] IsLearner:false} Attributes:{Name:b ClientURLs:[http://b:1]}} ` +
    `&{ID:d RaftAttributes:{PeerURLs:[${C}] IsLearner:false} Attributes:{Name: ClientURLs:[]}}] RemovedMemberIDs:[]}`;
  await refuses(
    { ...joining, "initial-cluster": `a=${A},c=${C}` },
    `error validating peerURLs ${shown}: member count is unequal`,
    running(),
  );
  const other = "http://10.0.0.9:2380";
  await refuses(
    { ...joining, "initial-cluster": `a=${A},b=${other},c=${C}` },
    `error validating peerURLs ${shown}: PeerURLs: no match found for existing member (c, [${B}]), ` +
      `last resolver error (resolved urls: "${B}" != "${other}")`,
    running(),
  );
  await refuses(
    { ...joining, name: "d" },
    `couldn't find local name "d" in the initial cluster configuration`,
    running(),
  );
  await refuses(
    { ...joining, "initial-cluster": `a=${A},b=${A},c=${C}` },
    `initial cluster a=${A},b=${A},c=${C} has duplicate url`,
    running(),
  );
  const { "initial-cluster": _, ...found } = joining;
  await refuses(
    { ...found, "discovery-token": "t", "discovery-endpoints": "e:1" },
    "discovery URL should not be set when joining existing initial cluster",
  );
});

test("a cluster at another version is joined only if that version is supported", async () => {
  const table: [version: string, downgrade: boolean, may: boolean][] = [
    ["3.7.0", false, true],
    ["3.0.0", false, true],
    ["3.8.0", false, false],
    ["not_decided", false, false],
    ["3.8.0", true, true],
    ["3.7.0", true, false],
  ];
  for (const [version, downgrade, may] of table) {
    if (may) assert.equal((await discover(joining, running(version, downgrade))).kind, "join");
    else await refuses(joining, "incompatible with current running cluster", running(version, downgrade));
  }
  const mixed = running();
  mixed.fakePeers.set(B, { cluster: "3.8.0" });
  await refuses(joining, "incompatible with current running cluster", mixed);
});

test("a cluster with more learners than the limit is rejected", async () => {
  const deps = running();
  const [old] = deps.fakePeers.values();
  const members = old!.members!.map((each) => ({ ...each, isLearner: each.id !== 11n }));
  for (const url of [A, B]) deps.fakePeers.set(url, { ...old, members });
  await refuses(joining, "membership: too many learner members in cluster", deps);
  const found = await discover({ ...joining, "max-learners": "2" }, deps);
  assert.deepEqual(
    found.members.map((each) => each.isLearner),
    [false, true, true],
  );
});

// covers: MB-07
test("a member that has started before cannot join again on an empty disk", async () => {
  const deps = running();
  const [old] = deps.fakePeers.values();
  const members = old!.members!.map((each) => ({ ...each, clientUrls: ["http://x:1"] }));
  for (const url of [A, B]) deps.fakePeers.set(url, { ...old, members });
  await refuses(joining, "member d has already been bootstrapped", deps);
});

test("a member joins even if another joining member with an empty member list responds first", async () => {
  const deps = running();
  deps.fakePeers.set(A, { clusterId: 0xcafen, members: [] });
  assert.equal((await discover(joining, deps)).memberId, 13n);
});

test("a member joins even if the first peer to respond does not list it yet", async () => {
  const deps = running();
  const knowing = deps.fakePeers.get(A)!;
  deps.fakePeers.set(B, knowing);
  deps.fakePeers.set(A, { ...knowing, members: knowing.members!.filter(({ id }) => id !== 13n) });
  assert.equal((await discover(joining, deps)).memberId, 13n);
});

// covers: MB-07
test("a member that has started before is rejected even if the first peer to respond does not know that", async () => {
  const deps = running();
  const lagging = deps.fakePeers.get(A)!;
  const members = lagging.members!.map((each) => ({ ...each, clientUrls: ["http://x:1"] }));
  deps.fakePeers.set(B, { ...lagging, members });
  await refuses(joining, "member d has already been bootstrapped", deps);
});

test("a member whose WAL has its identity resumes the join, with any flags and without a response", async () => {
  const stored = { kind: "join", memberId: 13n, clusterId: 0xcafen } as const;
  const deps = running();
  const [old] = deps.fakePeers.values();
  const members = old!.members!.map((each) => ({ ...each, clientUrls: each.id === 13n ? [] : ["http://x:1"] }));
  deps.fakePeers.set(A, { clusterId: 0xcafen, members: members.filter(({ id }) => id !== 13n) });
  deps.fakePeers.set(B, { clusterId: 0xcafen, members });
  const again = (flags: Record<string, string>, peers = deps): Promise<Bootstrap> =>
    peers.run(discoverAgain(stored, config({ ...joining, ...flags }), peers));
  for (const state of ["new", "existing"]) {
    assert.deepEqual(await again({ "initial-cluster-state": state }), { ...stored, members, token: "etcd-cluster" });
  }
  const strangers = new FakeDiscoveryDeps();
  strangers.fakePeers.set(A, { clusterId: 1n, members });
  assert.deepEqual((await again({}, strangers)).members, []);
  assert.deepEqual((await again({}, new FakeDiscoveryDeps())).members, []);
});

// covers: MB-07
test("a member that has started before cannot resume from an empty WAL, even if the peers respond late", async () => {
  const stored = { kind: "join", memberId: 13n, clusterId: 0xcafen } as const;
  const members = [11n, 12n, 13n].map((id) => member(id, [`http://${id}:2380`], { clientUrls: ["http://x:1"] }));
  const deps = new FakeDiscoveryDeps();
  deps.clock.after(5000, () => deps.fakePeers.set(B, { clusterId: 0xcafen, members }));
  await assert.rejects(deps.run(discoverAgain(stored, config(joining), deps)), {
    message: "member d has already been bootstrapped",
    advice: /^this member's log is empty, as in an old copy, .* then move its data directory away and start it/,
  });
});

test("an interrupted bootstrap resumes with the same cluster, even if the flags have changed to an existing cluster", async () => {
  const { kind, memberId, clusterId, members } = await discover({ "initial-cluster": THREE });
  const flags = config({ "initial-cluster": THREE, "initial-cluster-state": "existing" });
  const deps = new FakeDiscoveryDeps();
  const again = await deps.run(discoverAgain({ kind, memberId, clusterId }, flags, deps));
  assert.deepEqual(again, { kind, memberId, clusterId, members, token: "etcd-cluster" });
});

const SSL = "_etcd-server-ssl._tcp.example.com";
const PLAIN = "_etcd-server._tcp.example.com";

function domain(ssl: [string, number][] | null, plain: [string, number][] | null): FakeDiscoveryDeps {
  const deps = new FakeDiscoveryDeps();
  const records = (all: [string, number][]) => all.map(([target, port]) => ({ target, port }));
  if (ssl !== null) deps.services.set(SSL, records(ssl));
  if (plain !== null) deps.services.set(PLAIN, records(plain));
  for (const number of [1, 2, 3]) deps.hosts.set(`m${number}.example.com`, [`10.0.0.${number}`]);
  return deps;
}

const bySrv = { "discovery-srv": "example.com", "initial-advertise-peer-urls": "http://m1.example.com:2380" };

test("members are discovered from a domain's SRV records, and the local member by its address", async () => {
  const deps = domain(null, [
    ["m2.example.com.", 2380],
    ["m1.example.com.", 2380],
    ["m3.example.com.", 2380],
  ]);
  const found = await discover(bySrv, deps);
  assert.deepEqual(found.members.map((each) => `${each.name}=${each.peerUrls}`).sort(), [
    "0=http://m2.example.com:2380",
    "1=http://m3.example.com:2380",
    "a=http://m1.example.com:2380",
  ]);
  assert.equal(found.memberId, memberIdOf(["http://m1.example.com:2380"], "etcd-cluster"));
  assert.deepEqual(deps.warnings, ["failed to resolve during SRV discovery"]);
});

test("both SRV services number their members from 0", async () => {
  const deps = domain(
    [
      ["m1.example.com", 2380],
      ["m2.example.com", 2380],
    ],
    [["m3.example.com", 2380]],
  );
  const advertise = "https://m1.example.com:2380";
  const found = await discover({ ...bySrv, "initial-advertise-peer-urls": advertise }, deps);
  assert.deepEqual(found.members.map((each) => `${each.name}=${each.peerUrls}`).sort(), [
    "0=http://m3.example.com:2380,https://m2.example.com:2380",
    `a=${advertise}`,
  ]);
});

test("the service's name can have a suffix", async () => {
  const deps = domain(null, null);
  deps.services.set("_etcd-server-x._tcp.example.com", [{ target: "m1.example.com", port: 2380 }]);
  assert.equal((await discover({ ...bySrv, "discovery-srv-name": "x" }, deps)).members.length, 1);
});

test("a domain that does not list this member is rejected with etcd's message", async () => {
  await refuses(
    bySrv,
    `error setting up initial cluster: error querying DNS SRV records for _etcd-server-ssl lookup ${SSL}: no such host\n` +
      `error querying DNS SRV records for _etcd-server lookup ${PLAIN}: no such host`,
    domain(null, null),
  );
  await refuses(
    bySrv,
    `error setting up initial cluster: cannot find local etcd member "a" in SRV records`,
    domain(null, [["m2.example.com", 2380]]),
  );
  await refuses(
    bySrv,
    "error setting up initial cluster: error querying DNS SRV records for _etcd-server-ssl " +
      "bootstrap at https://m1.example.com:2380 from DNS for etcd-server-ssl has scheme mismatch with expected peer " +
      "http://m1.example.com:2380\n" +
      `error querying DNS SRV records for _etcd-server lookup ${PLAIN}: no such host`,
    domain([["m1.example.com", 2380]], null),
  );
  await refuses(bySrv, `couldn't find local name "a" in the initial cluster configuration`, domain([], []));
});

test("members found by v3 discovery have ids from the token", async () => {
  const deps = new FakeDiscoveryDeps();
  await deps.registry.put("/_etcd/registry/tok/_config/size", "2");
  await deps.registry.put("/_etcd/registry/tok/members/77", `b=${B},b=http://b2:1`);
  const found = await discover({ "discovery-token": "tok", "discovery-endpoints": "e:1" }, deps);
  const ids = [memberIdOf([A], "tok"), memberIdOf([B, "http://b2:1"], "tok")];
  assert.equal(found.memberId, ids[0]);
  assert.equal(found.clusterId, clusterIdOf(ids));
  assert.equal(found.token, "tok");
  assert.equal(deps.registry.rows.get(`/_etcd/registry/tok/members/${idText(ids[0]!)}`)?.value, `a=${A}`);
  assert.ok(deps.registry.isClosed);
});

test("registered members that do not form a valid cluster are rejected", async () => {
  const table: [nodes: string, message: string][] = [
    [`b=${A}`, `discovery cluster a=${A},b=${A} has duplicate url`],
    [`a=${B}`, `discovery cluster a=${A},a=${B} has another member of the name "a"`],
  ];
  for (const [nodes, message] of table) {
    const deps = new FakeDiscoveryDeps();
    await deps.registry.put("/_etcd/registry/tok/_config/size", "2");
    await deps.registry.put("/_etcd/registry/tok/members/77", nodes);
    await refuses({ "discovery-token": "tok", "discovery-endpoints": "e:1" }, message, deps);
    assert.ok(deps.registry.isClosed);
  }
});
