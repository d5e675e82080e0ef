/** Tests the /kv/ API against simulated members. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { PermissionType } from "@quorate/api";
import {
  AlarmRequest,
  AlarmResponse,
  CompactionRequest,
  CompactionResponse,
  LeaseLeasesRequest,
  LeaseLeasesResponse,
  MemberAddRequest,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
} from "@quorate/api/messages";
import { bodyMemoryOf, KeyUrls } from "@quorate/gateway";
import { FakeExchange, type FakeRequest } from "@quorate/gateway/testing";
import { property } from "@quorate/platform/testing";
import { MessageType } from "@quorate/raft";
import * as fc from "fast-check";
import { LocalMethods } from "../../../member/src/services/locks/in-process-calls.ts";
import { gatewayMethods } from "../../../member/src/services/methods.ts";
import { AuthClient } from "../../../member/src/testing/auth-client.ts";
import { type ClusterMachine, peerUrlOf, SimulatedCluster } from "../../../member/src/testing/simulated-cluster.ts";
import type { MachineSettings } from "../../../member/src/testing/simulated-machine.ts";

const REQUEST_BYTES_MAX = 1000;

/** A /kv/ client of one member. */
class Client {
  readonly cluster: SimulatedCluster;
  readonly machine: ClusterMachine;
  readonly #urls: KeyUrls;
  #drawCount = 0;

  constructor(cluster: SimulatedCluster, machine: ClusterMachine = cluster.leader) {
    const { platform } = cluster;
    this.cluster = cluster;
    this.machine = machine;
    this.#urls = new KeyUrls({
      methods: machine.methods,
      services: new LocalMethods([...machine.methods, ...gatewayMethods(machine.member)], platform),
      hooks: null,
      bodyMemory: bodyMemoryOf(512 * 1024 * 1024, 0),
      maxMessageBytes: 2 * REQUEST_BYTES_MAX,
      maxRequestBytes: REQUEST_BYTES_MAX,
      clock: platform,
      timers: platform,
      // Each number comes twice, so that a lease's ID is taken at times.
      random: { below: (limit) => Math.floor(this.#drawCount++ / 2) % limit },
    });
  }

  static async ofNewCluster(count: number = 1, settings: Partial<MachineSettings> = {}): Promise<Client> {
    return new Client(await SimulatedCluster.serving(count, settings));
  }

  /** Sends a request without waiting for its response. */
  begin(method: string, target: string, headers: FakeRequest["headers"] = {}, body?: string): FakeExchange {
    const length = body === undefined ? {} : { "content-length": String(Buffer.byteLength(body)) };
    const exchange = new FakeExchange(method, target, { headers: { ...length, ...headers } });
    this.#urls.handle(exchange);
    if (body !== undefined) exchange.upload(body).uploaded();
    return exchange;
  }

  ask(method: string, target: string, headers?: FakeRequest["headers"], body?: string): FakeExchange {
    const exchange = this.begin(method, target, headers, body);
    this.cluster.settle();
    assert.notEqual(exchange.status, 0, `${method} ${target} is answered`);
    return exchange;
  }

  put(target: string, body: string, headers?: FakeRequest["headers"]): FakeExchange {
    return this.ask("PUT", target, headers, body);
  }

  get(target: string, headers?: FakeRequest["headers"]): FakeExchange {
    return this.ask("GET", target, headers);
  }

  leaseCount(): number {
    const path = "/etcdserverpb.Lease/LeaseLeases";
    return this.cluster.call(this.machine, path, LeaseLeasesRequest, {}, LeaseLeasesResponse).leases.length;
  }
}

function basic(name: string, password: string): { readonly authorization: string } {
  return { authorization: `Basic ${Buffer.from(`${name}:${password}`).toString("base64")}` };
}

test("a value comes back as it was, with the revision of its last change as ETag", async () => {
  const client = await Client.ofNewCluster();
  const created = client.put("/kv/app/config", '{"a": 1}\n');
  assert.deepEqual([created.status, created.headers.etag, created.text], [201, '"2"', ""]);
  const changed = client.put("/kv/app/config", "b");
  assert.deepEqual([changed.status, changed.headers.etag], [204, '"3"']);
  const now = client.get("/kv/app/config");
  assert.deepEqual([now.status, now.text, now.headers.etag], [200, "b", '"3"']);
  assert.deepEqual([now.headers["key-created"], now.headers["key-version"]], ["2", "2"]);
  assert.equal(client.get("/kv/app/config?revision=2").text, '{"a": 1}\n');
  const head = client.ask("HEAD", "/kv/app/config");
  assert.deepEqual([head.status, head.text, head.headers["content-length"]], [200, "", "1"]);
});

test("a browser neither executes a value nor sniffs its content type", async () => {
  const client = await Client.ofNewCluster();
  client.put("/kv/page", "<!doctype html><script>alert(1)</script>");
  const { headers } = client.get("/kv/page");
  assert.equal(headers["content-type"], "text/plain; charset=utf-8");
  assert.equal(headers["x-content-type-options"], "nosniff");
  assert.match(headers["content-security-policy"]!, /default-src 'none'.*; sandbox$/);
});

test("the path counts as it was sent, byte for byte", async () => {
  const client = await Client.ofNewCluster();
  for (const target of ["/kv/a/../b", "/kv//registry", "/kv/%00%FF", "/kv/a%2Fb"]) client.put(target, target);
  const { kvs } = client.cluster.call(
    client.machine,
    "/etcdserverpb.KV/Range",
    RangeRequest,
    { key: Buffer.from([0]), rangeEnd: Buffer.from([0]) },
    RangeResponse,
  );
  const keys = kvs.map(({ key }) => Buffer.from(key).toString("latin1"));
  assert.deepEqual(keys, ["\0\xff", "/registry", "a/../b", "a/b"]);
  assert.equal(client.get("/kv/a%2F..%2Fb").text, "/kv/a/../b");
});

test("a conditional read sends the value only if it has changed", async () => {
  const client = await Client.ofNewCluster();
  client.put("/kv/a", "x");
  const same = client.get("/kv/a", { "if-none-match": 'W/"2"' });
  assert.deepEqual([same.status, same.text, same.headers.etag], [304, "", '"2"']);
  assert.equal(client.get("/kv/a", { "if-none-match": '"1", "9"' }).status, 200);
  assert.equal(client.get("/kv/a", { "if-match": '"1"' }).status, 412);
});

test("a part of a value comes with 206, unless the value has changed since", async () => {
  const client = await Client.ofNewCluster();
  client.put("/kv/a", "0123456789");
  const part = client.get("/kv/a", { range: "bytes=2-4", "if-range": '"2"' });
  assert.deepEqual([part.status, part.text, part.headers["content-range"]], [206, "234", "bytes 2-4/10"]);
  assert.equal(client.get("/kv/a", { range: "bytes=2-4", "if-range": '"1"' }).status, 200);
  const beyond = client.get("/kv/a", { range: "bytes=10-" });
  assert.deepEqual([beyond.status, beyond.headers["content-range"]], [416, "bytes */10"]);
});

test("If-Match changes a key only if it has one of the ETags", async () => {
  const client = await Client.ofNewCluster();
  client.put("/kv/a", "1");
  const refused = client.put("/kv/a", "2", { "if-match": '"1", W/"2"' });
  assert.deepEqual([refused.status, refused.headers.etag], [412, '"2"']);
  assert.match(refused.text, /ETag is "2"; .* W\/ /);
  assert.match(client.put("/kv/a", "2", { "if-match": '"1"' }).text, /ETag is "2"; read it again/);
  assert.equal(client.put("/kv/a", "2", { "if-match": '"1", "2"' }).status, 204);
  assert.equal(client.put("/kv/a", "3", { "if-match": "*" }).status, 204);
  assert.equal(client.put("/kv/b", "3", { "if-match": "*" }).status, 412);
  assert.equal(client.put("/kv/b", "3", { "if-match": '"0"' }).status, 412, "no key has the revision 0");
  assert.equal(client.get("/kv/a").text, "3");
});

test("If-None-Match changes a key only if it has none of the ETags, in a transaction of one operation", async () => {
  const client = await Client.ofNewCluster(1, { maxTxnOps: 1 });
  assert.deepEqual([client.put("/kv/free", "1").status, client.put("/kv/free", "2").status], [201, 204]);
  assert.equal(client.put("/kv/a", "1", { "if-none-match": "*" }).status, 201);
  assert.equal(client.put("/kv/a", "2", { "if-none-match": "*" }).status, 412);
  assert.equal(client.put("/kv/a", "2", { "if-none-match": '"4"' }).status, 412);
  assert.equal(client.put("/kv/a", "2", { "if-none-match": '"1"' }).status, 204);
  assert.equal(client.put("/kv/a", "2", { "if-none-match": "*", "if-match": "*" }).status, 400);
});

test("a key with a ttl has a lease of its own, which is revoked if the put does not happen", async () => {
  const client = await Client.ofNewCluster();
  const put = client.put("/kv/a?ttl=1m", "x", { "if-none-match": "*" });
  assert.deepEqual([put.status, client.leaseCount()], [201, 1]);
  assert.equal(client.get("/kv/a").headers["key-lease"], put.headers["key-lease"]);
  assert.equal(client.put("/kv/a?ttl=1m", "y", { "if-none-match": "*" }).status, 412);
  assert.equal(client.leaseCount(), 1);
  client.cluster.advance(70_000);
  assert.deepEqual([client.get("/kv/a").status, client.leaseCount()], [404, 0]);
});

test("a key with a TTL survives if the put was stored but its response timed out", async () => {
  const { cluster } = await Client.ofNewCluster(3);
  const [follower] = cluster.followers as [ClusterMachine];
  // The lease is granted. The put also reaches the leader, but the follower then receives no more messages.
  let proposals = 0;
  cluster.isLost = ({ type, to }) => {
    if (type === MessageType.Prop) proposals++;
    return proposals >= 2 && to === follower.id;
  };
  const put = new Client(cluster, follower).begin("PUT", "/kv/lock?ttl=1h", {}, "worker-1");
  cluster.advance(10_000);
  assert.equal(put.status, 503);
  cluster.isLost = () => false;
  cluster.advance(10_000);
  const found = new Client(cluster).get("/kv/lock");
  assert.deepEqual([found.status, found.text], [200, "worker-1"]);
});

test("a follower reports a key as created even if it applies the put together with a later compaction", async () => {
  const { cluster, machine: leader } = await Client.ofNewCluster(3);
  const [follower] = cluster.followers as [ClusterMachine];
  const behind = new Client(cluster, follower);
  const statusOf = (headers: FakeRequest["headers"], value: string): number => {
    cluster.isLost = ({ to }) => to === follower.id;
    const put = behind.begin("PUT", "/kv/a", headers, value);
    cluster.settle();
    const { header } = cluster.call(leader, "/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from("b") }, PutResponse);
    const { revision } = header!;
    cluster.call(leader, "/etcdserverpb.KV/Compact", CompactionRequest, { revision }, CompactionResponse);
    assert.equal(put.status, 0);
    cluster.isLost = () => false;
    cluster.advance(1000);
    return put.status;
  };
  assert.equal(statusOf({}, "1"), 201);
  assert.equal(statusOf({}, "2"), 204);
  assert.equal(behind.ask("DELETE", "/kv/a").status, 204);
  assert.equal(statusOf({ "if-none-match": "*" }, "3"), 201);
  assert.equal(statusOf({ "if-match": "*" }, "4"), 204);
});

test("a DELETE removes one key, and says so if there was none", async () => {
  const client = await Client.ofNewCluster();
  for (const key of ["a/", "a/b", "c"]) client.put(`/kv/${key}`, "x");
  assert.equal(client.ask("DELETE", "/kv/a/").status, 204);
  assert.equal(client.get("/kv/a/b").status, 200);
  const again = client.ask("DELETE", "/kv/a/");
  assert.deepEqual([again.status, again.text.includes("no such key")], [200, true]);
  assert.equal(client.ask("DELETE", "/kv/c", { "if-match": '"2"' }).status, 412);
  assert.equal(client.ask("DELETE", "/kv/c", { "if-match": '"4"' }).status, 204);
  assert.equal(client.ask("DELETE", "/kv/c", { "if-match": "*" }).status, 412);
});

test("invalid requests are rejected with a response that lists the valid options", async () => {
  const client = await Client.ofNewCluster();
  for (const [method, target, headers, status, text] of [
    ["GET", "/kv/", {}, 400, /names no key/],
    ["GET", "/kv/a%2", {}, 400, /two hexadecimal digits/],
    ["GET", "/kv/a?revsion=2", {}, 400, /"revsion"; known here: revision, serializable/],
    ["GET", "/kv/a?revision=2&revision=3", {}, 400, /twice/],
    ["GET", "/kv/a?revision=0", {}, 400, /above zero/],
    ["GET", "/kv/a?revision=99", {}, 400, /not reached that revision/],
    ["GET", "/kv/a?serializable=false", {}, 400, /takes no value/],
    ["GET", "/kv/a", { "if-none-match": "x" }, 400, /If-None-Match is \*/],
    ["GET", "/kv/a", {}, 404, /no such key\n/],
    ["GET", "/kv/a/", {}, 404, /\?list/],
    ["POST", "/kv/a", {}, 405, /curl -X PUT/],
    ["PUT", "/kv/a?ttl=soon", { "content-length": "0" }, 400, /30s/],
    ["PUT", "/kv/a?revision=1", { "content-length": "0" }, 400, /known here: ttl/],
    ["PUT", "/kv/a", { "content-length": "9", "content-encoding": "gzip" }, 415, /gzip/],
    ["PUT", "/kv/a", { "content-length": "9", "content-type": "multipart/form-data; boundary=x" }, 415, /curl -T FILE/],
    ["PUT", "/kv/a", { "content-length": "9", "content-range": "bytes 0-8/20" }, 400, /part of a value/],
    ["PUT", "/kv/a", { "content-length": "1001" }, 413, /1000 bytes.*--max-request-bytes/],
    ["DELETE", "/kv/a?prefix", {}, 400, /known here: none/],
    ["DELETE", "/kv/", {}, 400, /names no key/],
  ] as const) {
    const exchange = client.ask(method, target, headers);
    assert.deepEqual([exchange.status, exchange.isBodyWanted], [status, false], `${method} ${target}`);
    assert.match(exchange.text, text);
  }
  const asJson = client.get("/kv/a?revision=99", { accept: "application/json" });
  assert.equal(asJson.headers["content-type"], "application/json");
  assert.deepEqual(Object.keys(JSON.parse(asJson.text)), ["error", "hint"]);
});

test("an empty value is stored only if that is explicitly requested", async () => {
  const client = await Client.ofNewCluster();
  const bare = client.begin("PUT", "/kv/a").uploaded();
  assert.deepEqual([bare.status, /no body/.test(bare.text)], [411, true]);
  assert.equal(client.put("/kv/a", "").status, 201);
  const streamed = client.begin("PUT", "/kv/a", { "transfer-encoding": "chunked" }).uploaded();
  client.cluster.settle();
  assert.equal(streamed.status, 204);
});

test("a compacted revision is gone", async () => {
  const client = await Client.ofNewCluster();
  for (const value of ["1", "2", "3"]) client.put("/kv/a", value);
  client.cluster.call(
    client.machine,
    "/etcdserverpb.KV/Compact",
    CompactionRequest,
    { revision: 3 },
    CompactionResponse,
  );
  assert.equal(client.get("/kv/a?revision=2").status, 410);
});

test("a client authenticates by password, and its token is renewed when users change", async () => {
  const client = await Client.ofNewCluster();
  const { machine, cluster } = client;
  assert.equal(
    client.put("/kv/a", "x", basic("root", "root")).status,
    201,
    "while authentication is off, anybody may ask",
  );
  const users = new AuthClient({ send: machine.send.bind(machine), settle: () => cluster.settle() });
  users.enable();
  const nobody = client.get("/kv/a");
  assert.deepEqual([nobody.status, nobody.headers["www-authenticate"]], [401, 'Basic realm="quorate"']);
  const page = client.get("/kv/a", { "sec-fetch-mode": "cors" });
  assert.deepEqual([page.status, page.headers["www-authenticate"]], [401, undefined]);
  assert.equal(client.get("/kv/a", basic("root", "root")).text, "x");
  assert.equal(client.get("/kv/a", basic("root", "wrong")).status, 401);
  assert.equal(client.get("/kv/a", { authorization: `Bearer ${users.logIn("root")}` }).text, "x");
  users.addRole("writer", [{ key: "w", permType: PermissionType.WRITE }]);
  users.add("alice");
  users.grant("alice", "writer");
  const alice = basic("alice", "alice");
  assert.equal(client.put("/kv/w", "1", alice).status, 204, "who may not read is not told whether the key is new");
  assert.equal(client.put("/kv/w", "2", { ...alice, "if-match": "*" }).status, 403);
  const denied = client.get("/kv/w", alice);
  assert.deepEqual([denied.status, /"alice" may not read \/kv\/w;/.test(denied.text)], [403, true]);
  machine.member.options.tokens.dropAll();
  assert.equal(client.put("/kv/w", "3", alice).status, 204, "it is logged in again");
});

test("a follower writes and reads like the leader, and reports a missing leader", async () => {
  const { cluster } = await Client.ofNewCluster(3);
  const [follower] = cluster.followers as [ClusterMachine];
  const client = new Client(cluster, follower);
  assert.equal(client.put("/kv/a", "x", { "if-none-match": "*" }).status, 201);
  assert.equal(client.get("/kv/a").text, "x");
  cluster.partition(follower);
  const [read, write] = [client.begin("GET", "/kv/a"), client.begin("PUT", "/kv/a", {}, "y")];
  cluster.advance(20_000);
  assert.deepEqual([read.status, read.headers["retry-after"], write.status], [503, "1", 503]);
  assert.match(write.text, /may have been made nevertheless/);
  assert.equal(client.get("/kv/a?serializable").text, "x");
  assert.equal(client.get("/kv/?list&serializable").text, "a\n");
  assert.match(client.get("/kv/?list&values&serializable").text, /"value":"x"/);
});

test("a learner's error names the parameter that allows reads on it", async () => {
  const { cluster } = await Client.ofNewCluster();
  const added = { peerURLs: [peerUrlOf("m2")], isLearner: true };
  cluster.leader.send("/etcdserverpb.Cluster/MemberAdd", MemberAddRequest, added);
  cluster.settle();
  const client = new Client(cluster, await cluster.join("m2"));
  cluster.advance(2000);
  const refused = client.get("/kv/a");
  assert.deepEqual([refused.status, /\?serializable/.test(refused.text)], [503, true]);
  assert.equal(client.get("/kv/a?serializable").status, 404);
  for (const list of ["/kv/?list", "/kv/?list&values"]) {
    assert.deepEqual([client.get(list).status, client.get(`${list}&serializable`).status], [503, 200]);
  }
  new Client(cluster).put("/kv/a", "x");
  cluster.advance(2000);
  assert.match(client.get("/kv/a?history&serializable").text, /"value":"x".*"time":".*"request":"put"/);
});

test("a full database is not reported as a client error", async () => {
  const client = await Client.ofNewCluster();
  const alarm = { action: 1, alarm: 1, memberID: client.machine.id };
  client.cluster.call(client.machine, "/etcdserverpb.Maintenance/Alarm", AlarmRequest, alarm, AlarmResponse);
  const refused = client.put("/kv/a", "x");
  assert.deepEqual([refused.status, /quorate space/.test(refused.text)], [507, true]);
});

property("whatever a client sends, it gets an answer", async (round) => {
  const client = await Client.ofNewCluster();
  client.put("/kv/a", "0123456789");
  const text = fc.oneof(
    fc.string({ unit: fc.constantFrom(...'0123W/"*, -=:%'.split("")) }),
    fc.string({ unit: "binary-ascii" }),
    fc.constantFrom("*", '"2"', "bytes=1-2", "30s", "Basic YTpi", "Basic", "Bearer x", "identity", "1"),
  );
  const names = ["accept", "authorization", "if-match", "if-none-match", "if-range", "range", "content-range"];
  const headers = fc.dictionary(fc.constantFrom(...names, "content-encoding", "content-length"), text);
  const target = fc.tuple(fc.constantFrom("a", "", "a%", "%00"), fc.constantFrom("", "?ttl=", "?revision=", "?"), text);
  const method = fc.constantFrom("GET", "HEAD", "PUT", "DELETE", "POST", "get", "");
  await fc.assert(
    fc.property(method, target, headers, (name, parts, fields) => {
      const exchange = client.begin(name, `/kv/${parts.join("")}`, fields, "x");
      client.cluster.settle();
      assert.ok(exchange.status >= 200 && exchange.status < 500, `${exchange.status}`);
    }),
    round.runs(500),
  );
});

test("a request for /kv without the slash is pointed to the keys", async () => {
  const client = await Client.ofNewCluster();
  for (const target of ["/kv", "/kv?list"]) {
    const { status, text } = client.ask("GET", target);
    assert.deepEqual([status, /below \/kv\//.test(text)], [404, true]);
  }
});
