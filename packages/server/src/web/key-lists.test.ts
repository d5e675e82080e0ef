/** Tests key lists, histories and watches under /kv/ against a simulated member. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { PermissionType } from "@quorate/api";
import {
  CompactionRequest,
  CompactionResponse,
  DeleteRangeRequest,
  LeaseGrantRequest,
  LeaseGrantResponse,
  PutRequest,
  TxnRequest,
} from "@quorate/api/messages";
import { bodyMemoryOf, type JsonList, KeyUrls, type Services } from "@quorate/gateway";
import { FakeExchange } from "@quorate/gateway/testing";
import { SeededRandom } from "@quorate/platform/simulated";
import { sweep } from "@quorate/platform/testing";
import { LocalMethods } from "../../../member/src/services/locks/in-process-calls.ts";
import { gatewayMethods } from "../../../member/src/services/methods.ts";
import { AuthClient } from "../../../member/src/testing/auth-client.ts";
import { SimulatedMember } from "../../../member/src/testing/simulated-member.ts";

const JSON_WANTED = { accept: "application/json" };

/** A client of one member. */
class Client {
  readonly simulated: SimulatedMember;
  /** The number of bytes that RPC streams have delivered to the gateway. */
  streamedBytes = 0;
  readonly #urls: KeyUrls;

  private constructor(simulated: SimulatedMember) {
    const { platform, methods, member } = simulated;
    const services = new LocalMethods([...methods, ...gatewayMethods(member)], platform);
    this.simulated = simulated;
    this.#urls = new KeyUrls({
      methods,
      services: this.#counted(services),
      hooks: null,
      bodyMemory: bodyMemoryOf(512 * 1024 * 1024, 0),
      maxMessageBytes: 2_000_000,
      maxRequestBytes: 1_500_000,
      clock: platform,
      timers: platform,
      random: { below: () => 7 },
    });
  }

  static async ofNewMember(): Promise<Client> {
    return new Client(await SimulatedMember.serving());
  }

  #counted(services: Services): Services {
    return {
      unary: services.unary.bind(services),
      open: (origin, path, type, requests, reader) => {
        const received = (message: Buffer): void => {
          this.streamedBytes += message.length;
          reader.received(message);
        };
        const { highWaterBytes, requiresPermissions } = reader;
        const counting = { requiresPermissions, received, ended: reader.ended.bind(reader) };
        return services.open(origin, path, type, requests, {
          ...counting,
          ...(highWaterBytes === undefined ? {} : { highWaterBytes }),
        });
      },
    };
  }

  put(key: string | Buffer, value: string | Buffer = "v"): void {
    this.simulated.send("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from(key), value: Buffer.from(value) });
    this.simulated.settle();
  }

  putAll(keys: readonly string[]): void {
    const success = keys.map((key) => ({ requestPut: { key: Buffer.from(key, "latin1"), value: Buffer.from("v") } }));
    this.simulated.send("/etcdserverpb.KV/Txn", TxnRequest, { success });
    this.simulated.settle();
  }

  deleteBelow(prefix: string): void {
    const request = { key: Buffer.from(prefix), rangeEnd: Buffer.from(`${prefix}~`) };
    this.simulated.send("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, request);
    this.simulated.settle();
  }

  compact(revision: number): void {
    this.simulated.call("/etcdserverpb.KV/Compact", CompactionRequest, { revision }, CompactionResponse);
  }

  /** Sends a request without waiting for its response. */
  begin(target: string, headers: Readonly<Record<string, string>> = {}, method = "GET"): FakeExchange {
    const exchange = new FakeExchange(method, target, { headers });
    this.handle(exchange);
    return exchange;
  }

  handle(exchange: FakeExchange): void {
    this.#urls.handle(exchange);
    this.simulated.advance(200);
  }

  get(target: string, headers?: Readonly<Record<string, string>>): FakeExchange {
    const exchange = this.begin(target, headers);
    assert.ok(exchange.isEnded, `${target} is answered`);
    return exchange;
  }

  list(target: string): JsonList {
    const { status, text } = this.get(target, JSON_WANTED);
    assert.equal(status, 200, text);
    return JSON.parse(text) as JsonList;
  }
}

function lines(exchange: FakeExchange): unknown[] {
  return exchange.text
    .split("\n")
    .slice(0, -1)
    .map((line) => JSON.parse(line) as unknown);
}

/** Parses a server-sent event stream into pairs of event ID (or "-") and data. */
function eventsOf({ text }: FakeExchange): [string, Record<string, unknown>][] {
  return text
    .split("\n\n")
    .filter((event) => event.includes("data: "))
    .map((event) => [/^id: (.*)$/m.exec(event)?.[1] ?? "-", JSON.parse(/^data: (.*)$/m.exec(event)![1]!)]);
}

test("a list names the keys below a path, and groups them by a delimiter", async () => {
  const client = await Client.ofNewMember();
  for (const key of ["a", "app/config", "app/sub/1", "app/sub/2", "app/z", "b"]) client.put(key);
  assert.equal(client.get("/kv/app/?list").text, "app/config\napp/sub/1\napp/sub/2\napp/z\n");
  assert.equal(client.get("/kv/?list&delimiter=/").text, "a\napp/\nb\n");
  assert.deepEqual(client.list("/kv/app/?list&delimiter=/"), {
    revision: 7,
    keys: [
      { name: "app/config", revision: 3, createRevision: 3, version: 1 },
      { name: "app/z", revision: 6, createRevision: 6, version: 1 },
    ],
    groups: [{ name: "app/sub/" }],
    next: null,
  });
  assert.deepEqual(client.list("/kv/none?list"), { revision: 7, keys: [], groups: [], next: null });
  const head = client.begin("/kv/app/?list", {}, "HEAD");
  assert.deepEqual([head.status, head.text, head.headers["store-revision"]], [200, "", "7"]);
  for (const target of ["/kv/app/?list&values", "/kv/app/z?history", "/kv/app/?watch"]) {
    const { status, headers, isEnded } = client.begin(target, {}, "HEAD");
    assert.deepEqual([status, headers["content-length"], isEnded], [200, undefined, true], "nobody knows its length");
  }
});

test("a search finds names that contain a string after the path, and groups them at the next delimiter", async () => {
  const client = await Client.ofNewMember();
  for (const key of ["app.json", "env/staging/a", "env/staging/b", "x/app.json", "x/app.json.old", "x/y"])
    client.put(key, "");
  const found = (query: string): string => client.get(`/kv/${query}`).text;
  assert.equal(found("?list&contains=app.json"), "app.json\nx/app.json\nx/app.json.old\n");
  assert.equal(found("x/?list&contains=x/"), "");
  assert.equal(found("?list&contains=stag&delimiter=/"), "env/staging/\n");
  const { link } = client.get("/kv/?list&contains=app&limit=2").headers;
  const next = /^<(\?list&contains=app&limit=2&after=x\/app.json&revision=7)>/.exec(link!)![1]!;
  assert.equal(found(next), "x/app.json.old\n");
  assert.equal(client.get("/kv/?list&contains=").status, 400);
  assert.equal(client.get("/kv/?list&contains=a&values").status, 400);
});

test("a search stops at a limit, and links to the next page", async () => {
  const client = await Client.ofNewMember();
  const long = "n".repeat(500_000);
  for (let i = 10; i < 20; i++) client.put(`${i}${long}`, "");
  client.put("last", "");
  const pages: string[] = [];
  let query = "?list&contains=last";
  while (query !== "") {
    const { text, headers } = client.get(`/kv/${query}`);
    pages.push(text);
    query = /^<(.*)>/.exec(headers.link ?? "")?.[1] ?? "";
  }
  assert.deepEqual(pages, ["", "last\n"]);
});

test("each line of a list is a valid path under /kv/, whatever the key", async () => {
  const client = await Client.ofNewMember();
  const keys = ["a b", "line\nbreak", "a&b=c+d", "$(x)'\"", "a/../b", "ключ", "ends/", "#?%41"].map((key) =>
    Buffer.from(key),
  );
  keys.push(Buffer.from([0x61, 0xff, 0x00]));
  for (const key of keys) client.put(key, key);
  const names = client.get("/kv/?list").text.split("\n").slice(0, -1);
  assert.equal(names.length, keys.length);
  for (const name of names) {
    assert.match(name, /^[\w/.~%:@,=-]+$/);
    const value = client.get(`/kv/${name}`).body;
    assert.ok(
      keys.some((key) => key.equals(value)),
      name,
    );
    assert.equal(client.get(`/kv/?list&after=${name}`).text.split("\n")[0], names[names.indexOf(name) + 1] ?? "");
  }
  const { keys: listed } = client.list("/kv/a?list");
  const binary = listed.find(({ nameBase64 }) => nameBase64 !== undefined)!;
  assert.deepEqual([binary.name, binary.nameBase64, binary.path], ["a\ufffd\0", "Yf8A", "a%FF%00"]);
});

test("the pages of a list have every key or group exactly once, whatever is written meanwhile", async () => {
  for (let seed = 1; seed <= sweep({ quick: 3, thorough: 8 }); seed++) {
    const random = new SeededRandom(seed);
    const client = await Client.ofNewMember();
    const some = (of: string): string =>
      Array.from({ length: random.below(5) }, () => of[random.below(of.length)]).join("");
    const keys = new Set(Array.from({ length: 120 }, () => `k${some("ab//\xff\0")}`));
    client.putAll([...keys]);
    const prefix = random.below(3) === 0 ? "" : `k${some("a/")}`;
    const delimiter = ["", "/", "a", "\xff", "//"][random.below(5)]!;
    const below = [...keys].filter((key) => key.startsWith(prefix)).sort();
    const expected = new Set(
      below.map((key) => {
        const at = delimiter === "" ? -1 : key.indexOf(delimiter, prefix.length);
        return at < 0 ? key : key.slice(0, at + delimiter.length);
      }),
    );
    const path = `/kv/${escape(prefix)}`;
    const grouping = delimiter === "" ? "" : `&delimiter=${escape(delimiter)}`;
    const found: string[] = [];
    let query: string | undefined = `?list&limit=${1 + random.below(9)}${grouping}`;
    while (query !== undefined) {
      const page = client.get(path + query);
      found.push(
        ...page.text
          .split("\n")
          .slice(0, -1)
          .map((name) => unescape(name)),
      );
      query = /^<(.*)>; rel="next"$/.exec(page.headers.link ?? "")?.[1];
      client.putAll([`k${some("ab/")}new`]);
    }
    assert.deepEqual(found, [...expected], `seed ${seed}`);
  }
});

test("listing a group reads only a few keys, however many it contains", async () => {
  const client = await Client.ofNewMember();
  const keys = Array.from({ length: 6000 }, (_, i) => `group-${i % 3}/a-key-with-a-name-${i}`);
  for (let i = 0; i < keys.length; i += 100) client.putAll(keys.slice(i, i + 100));
  const { groups } = client.list("/kv/?list&delimiter=/");
  assert.deepEqual(groups, [{ name: "group-0/" }, { name: "group-1/" }, { name: "group-2/" }]);
  assert.ok(client.streamedBytes < 10_000, `${client.streamedBytes} bytes were read`);
});

test("a list with values has one revision, and is sent as fast as its client reads", async () => {
  const client = await Client.ofNewMember();
  for (let i = 0; i < 50; i++) client.put(`a/${100 + i}`, String(i % 10).repeat(20_000));
  client.put("a/binary", Buffer.from([0xff]));
  const slow = new FakeExchange("GET", "/kv/a/?list&values");
  slow.isReading = false;
  client.handle(slow);
  client.deleteBelow("a/");
  assert.ok(slow.queuedBytes < 300_000, `${slow.queuedBytes} bytes wait`);
  for (let i = 0; i < 50; i++) {
    slow.read();
    client.simulated.advance(10);
  }
  const found = lines(slow) as { key: string; value: string }[];
  assert.equal(slow.isEnded, true);
  assert.deepEqual(
    found.slice(0, 50).map(({ key, value }) => [key, value.length]),
    Array.from({ length: 50 }, (_, i) => [`a/${100 + i}`, 20_000]),
  );
  assert.deepEqual(found[50], { key: "a/binary", valueBase64: "/w==", revision: 52, createRevision: 52, version: 1 });
  const page = client.get("/kv/a/?list&values&limit=2&revision=52");
  assert.equal(lines(page).length, 2);
  assert.equal(page.headers.link, '<?list&values&limit=2&after=a/101&revision=52>; rel="next"');
});

test("a history has every version that is kept, newest first, deletions included", async () => {
  const client = await Client.ofNewMember();
  const stamp = { time: new Date(client.simulated.platform.wallMs()).toISOString(), address: "local" };
  client.put("a", "1");
  client.put("b");
  client.deleteBelow("a");
  client.put("a", "2");
  client.put("a", "3");
  const facts = { createRevision: 5, key: "a", type: "put", ...stamp, request: "put" };
  const newest = [
    { ...facts, value: "3", revision: 6, version: 2 },
    { ...facts, value: "2", revision: 5, version: 1 },
  ];
  assert.deepEqual(lines(client.get("/kv/a?history")), [
    ...newest,
    { type: "delete", key: "a", revision: 4, ...stamp, request: "delete" },
    { ...facts, value: "1", revision: 2, createRevision: 2, version: 1 },
  ]);
  const page = client.get("/kv/a?history&limit=2");
  assert.deepEqual([lines(page), page.headers.link], [newest, '<?history&limit=2&revision=4>; rel="next"']);
  const own = client.get("/kv/a?history&limit=2&serializable");
  assert.deepEqual([lines(own), own.headers.link], [newest, '<?history&limit=2&revision=4&serializable>; rel="next"']);
  assert.equal(client.get("/kv/c?history").status, 404);
  client.put("b");
  client.compact(7);
  assert.deepEqual(lines(client.get("/kv/a?history")), [newest[0]], "it was alive at the compaction");
});

test("a history names its users to root, and to others only themselves", async () => {
  const client = await Client.ofNewMember();
  const users = new AuthClient(client.simulated);
  users.enable();
  users.addRole("writer", [{ key: "a", rangeEnd: "b", permType: PermissionType.READWRITE }]);
  users.add("alice");
  users.grant("alice", "writer");
  const as = (user: string) => ({ authorization: `Basic ${btoa(`${user}:${user}`)}` });
  for (const user of ["root", "alice"]) {
    const exchange = client.begin("/kv/a", { ...as(user), "content-length": "1" }, "PUT");
    exchange.upload("v").uploaded();
    client.simulated.advance(200);
  }
  const told = (user: string) =>
    (lines(client.get("/kv/a?history", as(user))) as Record<string, string>[]).map((line) => {
      return [line.user, "address" in line, "time" in line];
    });
  const own = ["alice", true, true];
  assert.deepEqual(told("root"), [own, ["root", true, true]]);
  assert.deepEqual(told("alice"), [own, [undefined, false, true]]);
});

test("an event stream reports changes, and only the last event of a revision has an ID", async () => {
  const client = await Client.ofNewMember();
  client.put("app/old");
  const feed = client.begin("/kv/app/?watch&previous");
  assert.equal(feed.headers["content-type"], "text/event-stream");
  assert.match(feed.text, /^retry: \d+\nid: 2\n\n$/);
  client.put("other");
  client.putAll(["app/a", "app/b", "b"]);
  client.deleteBelow("app/o");
  const put = { type: "put", value: "v", revision: 4, createRevision: 4, version: 1 };
  const previous = { value: "v", revision: 2, createRevision: 2, version: 1 };
  const events = [
    ["-", { ...put, key: "app/a" }],
    ["4", { ...put, key: "app/b" }],
    ["5", { type: "delete", key: "app/old", revision: 5, previous }],
  ];
  assert.deepEqual(eventsOf(feed), events);
  const resumed = client.begin("/kv/app/?watch&previous&revision=4", { "last-event-id": "2" });
  assert.deepEqual(eventsOf(resumed), events);
  assert.deepEqual(eventsOf(client.begin("/kv/app/?watch&revision=4")).length, 1);
  assert.deepEqual(eventsOf(client.begin("/kv/app?watch&revision=2")), [], "the path is one key");
});

test("a revision whose events come in several messages has one id, too", async () => {
  const client = await Client.ofNewMember();
  for (let i = 0; i < 30; i++) client.put(`a/${100 + i}`, "x".repeat(100_000));
  const feed = client.begin("/kv/a/?watch&previous");
  client.deleteBelow("a/");
  client.simulated.advance(200);
  const ids = eventsOf(feed).map(([id]) => id);
  assert.deepEqual(ids, [...Array(29).fill("-"), "32"]);
});

test("an event stream sends keepalives, and closes when its client disconnects", async () => {
  const client = await Client.ofNewMember();
  const { platform, member } = client.simulated;
  client.simulated.advance(2000);
  const { timerCount } = platform;
  const feed = client.begin("/kv/a?watch");
  client.simulated.advance(60_000);
  assert.ok(feed.text.split("\n\n").filter((event) => event === ":").length >= 3);
  assert.equal(member.state.hub.watcherCount, 1);
  feed.leave();
  client.simulated.settle();
  assert.deepEqual([member.state.hub.watcherCount, platform.timerCount], [0, timerCount]);
});

test("a client that does not read its event stream costs little memory, and misses nothing", async () => {
  const client = await Client.ofNewMember();
  const feed = client.begin("/kv/a?watch");
  feed.isReading = false;
  for (let i = 0; i < 40; i++) client.put("a", `${i}`.padEnd(100_000));
  client.simulated.advance(1000);
  assert.ok(feed.queuedBytes < 1_000_000, `${feed.queuedBytes} bytes wait`);
  for (let i = 0; i < 50; i++) {
    feed.read();
    client.simulated.advance(20);
  }
  const values = eventsOf(feed).map(([, { value }]) => Number(value));
  assert.deepEqual(values, [...Array(40).keys()]);
});

test("an event stream whose position was compacted reports that and continues", async () => {
  const client = await Client.ofNewMember();
  for (let i = 0; i < 5; i++) client.put("a", `${i}`);
  client.compact(4);
  const feed = client.begin("/kv/a?watch&revision=2");
  assert.match(feed.text, /\nevent: compacted\nid: 4\n/);
  const [compacted, ...events] = eventsOf(feed);
  assert.deepEqual([compacted![1].type, compacted![1].revision], ["compacted", 4]);
  assert.deepEqual(
    events.map(([id]) => id),
    ["5", "6"],
  );
});

test("an event stream that resumes after a restore from backup tells the client to reread the keys", async () => {
  const client = await Client.ofNewMember();
  client.put("a", "restored");
  const feed = client.begin("/kv/a?watch&revision=1", { "last-event-id": "99" });
  client.put("a", "later");
  const [restored, ...events] = eventsOf(feed);
  assert.deepEqual([restored![0], restored![1].type, restored![1].revision], ["2", "compacted", 2]);
  assert.match(String(restored![1].error), /set back to revision 2/);
  assert.deepEqual(
    events.map(([id]) => id),
    ["3"],
  );
});

test("an event stream accepts a 16-digit ID, as from a restored cluster, but none above 2^53", async () => {
  const client = await Client.ofNewMember();
  assert.equal(client.begin("/kv/a?watch", { "last-event-id": "1798265941591001" }).status, 200);
  assert.equal(client.get("/kv/a?watch", { "last-event-id": "9007199254740993" }).status, 400);
});

test("a long poll returns the first change after a revision", async () => {
  const client = await Client.ofNewMember();
  client.put("a", "1");
  const waiting = client.begin("/kv/a?wait");
  assert.equal(waiting.status, 0);
  client.put("a", "2");
  assert.deepEqual([waiting.status, waiting.text, waiting.headers.etag], [200, "2", '"3"']);
  assert.equal(waiting.headers["store-revision"], "3");
  assert.equal(client.get("/kv/a?wait&revision=1").text, "1");
  client.putAll(["b/1", "b/2"]);
  client.deleteBelow("a");
  const deleted = client.get("/kv/a?wait&revision=3");
  assert.deepEqual([deleted.status, deleted.headers["store-revision"]], [404, "5"]);
  const all = client.get("/kv/b/?wait&revision=1");
  assert.deepEqual(
    lines(all).map((change) => (change as { key: string }).key),
    ["b/1", "b/2"],
  );
  client.compact(5);
  assert.equal(client.get("/kv/a?wait&revision=1").status, 410);
});

test("a long poll without changes returns no content, and the revision to resume from", async () => {
  const client = await Client.ofNewMember();
  client.simulated.advance(2000);
  const { timerCount } = client.simulated.platform;
  const waiting = client.begin("/kv/a?wait&timeout=1m");
  client.put("b");
  client.simulated.advance(59_000);
  assert.equal(waiting.status, 0);
  client.simulated.advance(1000);
  assert.deepEqual([waiting.status, waiting.headers["store-revision"]], [204, "1"]);
  assert.equal(client.simulated.platform.timerCount, timerCount);
});

test("an invalid request is rejected with a response that lists the valid options", async () => {
  const client = await Client.ofNewMember();
  client.put("a");
  for (const [target, text] of [
    ["/kv/?list&delimeter=/", /"delimeter"; known here: list, values, delimiter/],
    ["/kv/?list&watch", /"watch"/],
    ["/kv/?list=no", /takes no value/],
    ["/kv/?list&limit=0", /from 1 to 5000/],
    ["/kv/?list&limit=5001", /from 1 to 5000/],
    ["/kv/?list&delimiter=", /delimiter is empty/],
    ["/kv/?list&delimiter=/&values", /leave out/],
    ["/kv/b?list&after=a", /begins with the same path/],
    ["/kv/?list&after=%x", /two hexadecimal digits/],
    ["/kv/?list&revision=99", /at revision 2 and has not reached 99/],
    ["/kv/?history", /names no key/],
    ["/kv/a?watch&revision=99", /read the keys again/],
    ["/kv/a?wait&timeout=2h", /at most 3600/],
    ["/kv/a?wait&timeout=soon", /30s/],
  ] as const) {
    const { status, text: answer } = client.get(target);
    assert.equal(status, 400, target);
    assert.match(answer, text);
  }
  assert.match(client.get("/kv/a?watch", { "last-event-id": "x" }).text, /Last-Event-ID/);
});

test("a user sees only what it may read", async () => {
  const client = await Client.ofNewMember();
  client.putAll(["a/1", "b/1"]);
  const users = new AuthClient(client.simulated);
  users.enable();
  users.addRole("reader", [{ key: "a/", rangeEnd: "a0", permType: PermissionType.READ }]);
  users.add("alice");
  users.grant("alice", "reader");
  const alice = { authorization: `Basic ${btoa("alice:alice")}` };
  assert.equal(client.get("/kv/a/?list", alice).text, "a/1\n");
  assert.equal(client.get("/kv/a/?list&delimiter=/", alice).text, "a/1\n");
  assert.equal(lines(client.get("/kv/a/1?history", alice)).length, 1);
  assert.equal(client.begin("/kv/a/?watch", alice).status, 200);
  for (const target of [
    "/kv/?list",
    "/kv/?list&values",
    "/kv/a?list",
    "/kv/b/1?history",
    "/kv/?watch",
    "/kv/b/?wait",
  ]) {
    assert.equal(client.get(target, alice).status, 403, target);
    assert.equal(client.get(target).status, 401, target);
  }
  assert.match(client.get("/kv/a?list", alice).text, /may not read all keys that begin with \/kv\/a;/);
  assert.match(client.get("/kv/b/1?wait", alice).text, /may not read \/kv\/b\/1;/);
});

test("a list as JSON names the lease of each key that has one", async () => {
  const client = await Client.ofNewMember();
  client.simulated.call(
    "/etcdserverpb.Lease/LeaseGrant",
    LeaseGrantRequest,
    { ID: 0x2an, TTL: 600 },
    LeaseGrantResponse,
  );
  client.simulated.send("/etcdserverpb.KV/Put", PutRequest, { key: Buffer.from("app/a"), lease: 0x2an });
  client.put("app/b");
  assert.deepEqual(
    client.list("/kv/app/?list").keys.map(({ lease }) => lease),
    ["2a", undefined],
  );
});
