import assert from "node:assert/strict";
import { test } from "node:test";
import { CONSOLE_PROTOCOL } from "@quorate/api";
import {
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  RangeRequest,
  RangeResponse,
  WatchResponse,
} from "@quorate/api/messages";
import { ManualPlatform, SeededRandom } from "@quorate/platform/simulated";
import type { CallOwner, Method, RpcHooks, ServerCall } from "@quorate/rpc";
import { BodyMemoryLimiter } from "../body-buffers.ts";
import type { GatewayContext, Services } from "../context.ts";
import { FakeExchange, type FakeRequest } from "../testing/fake-exchange.ts";
import { JsonApi } from "./json-api.ts";

const KEY = Buffer.from("k");
const RANGE = "/v3/kv/range";
const WATCH = "/v3/watch";
const KEEP_ALIVE = "/v3/lease/keepalive";
const NO_SERVICES = {} as Services;

/** The JSON API on top of fake services, which record their calls so that the test can respond. */
class Fixture implements CallOwner {
  readonly world = new ManualPlatform();
  /** The events that the metrics hooks received. */
  readonly observed: string[] = [];
  readonly calls: ServerCall[] = [];
  /** The decoded messages that reached a service; "end" marks a half-close. */
  readonly messages: unknown[] = [];
  readonly reasons: string[] = [];
  drains = 0;
  readonly #api: JsonApi;

  constructor(maxMessageBytes = 1024) {
    const unary: Method = {
      kind: "unary",
      handle: (call, buffer, start, end) => {
        this.#keep(call);
        this.messages.push(RangeRequest.decode(buffer, start, end).key.toString());
      },
    };
    const stream: Method = {
      kind: "stream",
      open: (call) => {
        this.#keep(call);
        return {
          message: (_call, buffer, start, end) =>
            this.messages.push(LeaseKeepAliveRequest.decode(buffer, start, end).ID),
          halfClosed: () => this.messages.push("end"),
        };
      },
    };
    const hooks: RpcHooks = {
      callStarted: ({ path }) => this.observed.push(path),
      callEnded: (_call, code) => this.observed.push(`ended ${code}`),
      messageReceived: (_path, bytes) => this.observed.push(`received ${bytes}`),
      messageSent: (_path, bytes) => this.observed.push(`sent ${bytes}`),
    };
    const context: GatewayContext = {
      methods: new Map<string, Method>([
        ["/etcdserverpb.KV/Range", unary],
        ["/etcdserverpb.Lease/LeaseKeepAlive", stream],
        ["/etcdserverpb.Watch/Watch", stream],
        ["/v3lockpb.Lock/Lock", unary],
      ]),
      services: NO_SERVICES,
      hooks,
      maxMessageBytes,
      bodyMemory: new BodyMemoryLimiter(512 * 1024 * 1024),
      responseMemoryBytes: 1024 ** 3,
      maxRequestBytes: maxMessageBytes,
      clock: this.world,
      timers: this.world,
      random: new SeededRandom(1),
    };
    this.#api = new JsonApi(context);
  }

  get call(): ServerCall {
    return this.calls.at(-1)!;
  }

  /** Starts a request whose body is still open. */
  open(path: string, options: FakeRequest & { readonly method?: string } = {}): FakeExchange {
    const exchange = new FakeExchange(options.method ?? "POST", path, options);
    this.#api.handle(exchange, path.split("?")[0]!);
    return exchange;
  }

  post(path: string, body: string, headers: FakeRequest["headers"] = {}): FakeExchange {
    const exchange = this.open(path, { headers });
    return exchange.upload(body).uploaded();
  }

  cancelled(_call: ServerCall, reason: string): void {
    this.reasons.push(reason);
  }

  drained(): void {
    this.drains++;
  }

  #keep(call: ServerCall): void {
    call.owner = this;
    this.calls.push(call);
  }
}

function respond(call: ServerCall, count: number): void {
  const bytes = RangeResponse.encode({ kvs: Array.from({ length: count }, () => ({ key: KEY, value: KEY })), count });
  call.respond(bytes, 0, bytes.length);
}

function send(call: ServerCall, cancelReason: string): boolean {
  const bytes = WatchResponse.encode({ cancelReason });
  return call.send(bytes, 0, bytes.length);
}

test("a unary call responds with one JSON object", () => {
  const fixture = new Fixture();
  const exchange = fixture.post(RANGE, '{"key":"Zm9v"} and more');
  respond(fixture.call, 1);
  assert.deepEqual(fixture.messages, ["foo"]);
  assert.equal(exchange.status, 200);
  assert.equal(exchange.headers["grpc-metadata-content-type"], "application/grpc");
  assert.equal(exchange.text, '{"kvs":[{"key":"aw==","value":"aw=="}],"count":"1"}');
  assert.deepEqual(fixture.observed, ["/etcdserverpb.KV/Range", "received 5", "sent 10", "ended 0"]);
});

test("an error determines the HTTP status, and an invalid token sets WWW-Authenticate", () => {
  const fixture = new Fixture();
  const exchange = fixture.post(RANGE, "");
  fixture.call.fail(16, "invalid\r\ntoken");
  assert.equal(exchange.status, 401);
  assert.equal(exchange.headers["www-authenticate"], "invalid??token");
  assert.equal(exchange.text, '{"code":16,"message":"invalid\\r\\ntoken"}');
});

test("requests that match no method are rejected", () => {
  const fixture = new Fixture();
  const refusals = [
    [fixture.open(RANGE, { method: "GET" }), 501, 12],
    [fixture.open("/v3/kv/nothing"), 404, 5],
    [fixture.open("/v3beta/kv/nothing"), 404, 5],
    [fixture.open(`${RANGE}/`), 404, 5],
    [fixture.post(RANGE, '{"key":'), 400, 3],
    [fixture.post(RANGE, '{"key":1}'), 400, 3],
    [fixture.post(RANGE, "{}", { "grpc-timeout": "5s" }), 400, 3],
    [fixture.post(RANGE, "{}", { "grpc-timeout": "99999999999999999999S" }), 400, 3],
    [fixture.post(RANGE, "{}", { "grpc-timeout": "-1S" }), 504, 4],
    [
      fixture.open(RANGE, {
        headers: { "x-http-method-override": "get", "content-type": "application/x-www-form-urlencoded" },
      }),
      501,
      12,
    ],
  ] as const;
  for (const [exchange, status, code] of refusals) {
    assert.equal(exchange.status, status);
    assert.equal((JSON.parse(exchange.text) as { code: number }).code, code);
    assert.equal(exchange.headers["content-type"], "application/json");
  }
  assert.equal(fixture.open("/v3/%zz").status, 400);
  assert.equal(fixture.calls.length, 0);
  assert.deepEqual(fixture.observed, []);
});

test("JSON may start with a byte order mark, and must be UTF-8", () => {
  const fixture = new Fixture();
  fixture.post(RANGE, '\ufeff{"key":"aw=="}');
  assert.deepEqual(fixture.messages, ["k"]);
  const body = '{"key":"aw=="}';
  const utf16 = [`\ufeff${body}`, body].map((text) => Buffer.from(text, "utf16le"));
  for (const bytes of [...utf16, ...utf16.map((each) => Buffer.from(each).swap16())]) {
    const { status, text } = fixture.open(RANGE).upload(bytes).uploaded();
    assert.deepEqual([status, /in UTF-16 or UTF-32; save or send it in UTF-8/.test(text)], [400, true]);
  }
});

test("binary metadata must be base64, even if no service reads it", () => {
  const fixture = new Fixture();
  const requested = (name: string, value: string): string => fixture.post(RANGE, "{}", { [name]: value }).text;
  for (const [value, at] of [
    ["!", 0],
    ["YWI*", 3],
    ["YWJjZ", 4],
    ["YQ=", 2],
    ["Y===", 1],
    ["YQ=A", 2],
    ["YQ==YQ==", 4],
    ["YWJj=", 4],
    ["YQ==, ?", 0],
  ] as const) {
    const error = `invalid binary header Grpc-Metadata-X-Bin: illegal base64 data at input byte ${at}`;
    assert.match(requested("grpc-metadata-x-bin", value), new RegExp(error), value);
  }
  for (const value of ["", "YQ", "YQ==", "YWJj", "+/+/"])
    assert.equal(requested("grpc-metadata-x-bin", value), "", value);
  for (const name of ["grpc-metadata-x", "x-bin", "grpc-metadata-a!-bin"]) assert.equal(requested(name, "!"), "", name);
});

test("non-canonical paths are decoded or redirected", () => {
  const fixture = new Fixture();
  for (const path of ["/v3/kv%2Frange", "/v3/kv/%72ange", "/v3beta/kv/range", "/v3beta/kv%2frange"])
    fixture.post(path, "");
  assert.equal(fixture.calls.length, 4);
  const redirects = [
    ["/v3?a=b", "/v3/?a=b"],
    ["/v3//kv/range?a=b", "/v3/kv/range?a=b"],
    ["/v3/./kv/x/../range/", "/v3/kv/range/"],
    ["/v3/a%3Fb/%2e/%C3%A4", "/v3/a%3Fb/%C3%A4"],
    ["/v3//%0d%0a", "/v3/%0D%0A"],
    ["/v3/../..//evil.example/", "/evil.example/"],
  ] as const;
  for (const [path, location] of redirects) {
    const { status, headers } = fixture.open(path);
    assert.deepEqual([status, headers.location], [307, location]);
  }
});

test("headers become metadata as in etcd's gateway", () => {
  const fixture = new Fixture();
  const headers = {
    authorization: "Bearer t",
    "grpc-metadata-hasleader": "true",
    "grpc-metadata-x": "\u00e4",
    accept: "a/b",
  };
  fixture.post(RANGE, "", { ...headers, "grpc-metadata-b-bin": "AAE=", token: "t" });
  const { call } = fixture;
  assert.equal(call.metadata("authorization"), "Bearer t");
  assert.equal(call.metadata("hasleader"), "true");
  assert.equal(call.metadata("grpcgateway-accept"), "a/b");
  assert.equal(call.metadata("x"), undefined);
  assert.equal(call.metadata("token"), undefined);
  assert.deepEqual(call.metadataBytes("b-bin"), Buffer.of(0, 1));
  fixture.post(RANGE, "", { "grpc-metadata-authorization": "t" });
  assert.equal(fixture.call.metadata("authorization"), "t");
});

test("a client certificate identifies the user only on a connection of quorate console", () => {
  const fixture = new Fixture();
  const seenWith = (alpnProtocol: string): unknown[] => {
    fixture.open(RANGE, { alpnProtocol, peerCommonName: "app", headers: { accept: "a/b" } }).uploaded();
    return [fixture.call.peerCommonName, fixture.call.metadata("grpcgateway-accept")];
  };
  assert.deepEqual(seenWith(CONSOLE_PROTOCOL), ["app", undefined]);
  for (const protocol of ["http/1.1", "h2"]) assert.deepEqual(seenWith(protocol), [null, "a/b"]);
});

test("an oversized request is rejected: by its protobuf size as in gRPC, and by its JSON size before it has fully arrived", () => {
  const fixture = new Fixture(4);
  const large = fixture.post(RANGE, '{"key":"Zm9vZm9v"}');
  assert.equal(large.text, '{"code":8,"message":"grpc: received message larger than max (8 vs. 4)"}');
  const endless = fixture.open(RANGE).upload(" ".repeat(600_000));
  assert.equal(endless.status, 0);
  assert.equal(endless.upload(" ".repeat(600_000)).status, 429);
  const stream = fixture.open(KEEP_ALIVE).upload(`{"ID":"1"}{"x":"${" ".repeat(1_100_000)}`);
  assert.equal(stream.status, 429);
  assert.deepEqual(fixture.messages, [1n]);
});

test("a stream responds to each message while the request is still open", () => {
  const fixture = new Fixture();
  const exchange = fixture.open(KEEP_ALIVE).upload('{"ID":"1"}{"ID"').upload(':"2"}');
  assert.deepEqual(fixture.messages, [1n, 2n]);
  for (const ID of [1n, 2n]) {
    const bytes = LeaseKeepAliveResponse.encode({ ID });
    fixture.call.send(bytes, 0, bytes.length);
  }
  assert.equal(exchange.text, '{"result":{"ID":"1"}}\n{"result":{"ID":"2"}}\n');
  exchange.uploaded();
  assert.deepEqual(fixture.messages, [1n, 2n, "end"]);
  fixture.call.fail(14, "no leader");
  assert.equal(exchange.status, 200);
  assert.match(exchange.text, /\n\{"error":\{"code":14,"message":"no leader"\}\}\n$/);
  assert.ok(exchange.isEnded);
});

test("a stream that fails before its first message gets the error's HTTP status", () => {
  const fixture = new Fixture();
  const exchange = fixture.post(WATCH, "{}");
  fixture.call.fail(3, "no");
  assert.equal(exchange.status, 400);
  assert.equal(exchange.text, '{"error":{"code":3,"message":"no"}}\n');
});

test("malformed JSON fails a stream, but after the first message it only ends the request", () => {
  const fixture = new Fixture();
  assert.equal(fixture.post(KEEP_ALIVE, "x").status, 400);
  assert.deepEqual(fixture.messages, []);
  const exchange = fixture.open(KEEP_ALIVE).upload('{} x {"ID":"1"}').upload("{}").uploaded();
  assert.deepEqual(fixture.messages, [0n, "end"]);
  assert.ok(exchange.isOpen);
});

test("an expired deadline fails the call, and only calls with a deadline have a timer", () => {
  const fixture = new Fixture();
  fixture.post(RANGE, "");
  assert.equal(fixture.world.timerCount, 0);
  const unary = fixture.post(RANGE, "", { "grpc-timeout": "300m" });
  const stream = fixture.post(WATCH, "{}", { "grpc-timeout": "1S" });
  send(fixture.call, "a");
  fixture.world.pass(299);
  assert.ok(unary.isOpen);
  fixture.world.pass(701);
  assert.equal(unary.text, '{"code":4,"message":"context deadline exceeded"}');
  assert.match(stream.text, /\{"error":\{"code":4,"message":"context deadline exceeded"\}\}\n$/);
  assert.deepEqual(fixture.reasons, ["deadline", "deadline"]);
  fixture.post(RANGE, "", { "grpc-timeout": "1H" });
  respond(fixture.call, 0);
  assert.equal(fixture.world.timerCount, 0);
});

test("a half-close cancels a watch or a wait for a lock, but other calls still get their responses", () => {
  const fixture = new Fixture();
  const range = fixture.post(RANGE, "{}");
  range.closeSide();
  respond(fixture.call, 0);
  assert.equal(range.status, 200);
  const watch = fixture.post(WATCH, "{}");
  watch.closeSide();
  assert.ok(!watch.isOpen);
  const lock = fixture.post("/v3/lock/lock", "{}");
  assert.deepEqual(fixture.reasons, ["cancelled"]);
  lock.closeSide();
  assert.deepEqual(fixture.reasons, ["cancelled", "cancelled"]);
  assert.deepEqual([lock.status, lock.text], [499, '{"code":1,"message":"context canceled"}']);
});

test("a client disconnect cancels its call", () => {
  const fixture = new Fixture();
  fixture.post(WATCH, "{}").leave();
  assert.deepEqual(fixture.reasons, ["cancelled"]);
  assert.equal(fixture.call.isOpen, false);
  fixture.open(RANGE).upload("{").leave();
  assert.deepEqual(fixture.observed, ["/etcdserverpb.Watch/Watch", "received 0", "ended 1"]);
});

test("a client that does not read applies backpressure to its stream, and its request body is paused", () => {
  const fixture = new Fixture();
  const exchange = fixture.open(WATCH);
  exchange.isReading = false;
  let count = 1;
  while (send(fixture.call, "x".repeat(1000))) count++;
  assert.ok(count < 100);
  assert.ok(exchange.isBodyPaused);
  assert.equal(fixture.drains, 0);
  exchange.read();
  assert.equal(fixture.drains, 1);
  assert.equal(exchange.isBodyPaused, false);
});

test("a service that waits on a short queue is notified when the client has read it", () => {
  const fixture = new Fixture();
  const exchange = fixture.open(WATCH);
  exchange.isReading = false;
  assert.ok(send(fixture.call, "a"));
  fixture.call.awaitDrain();
  fixture.call.awaitDrain();
  fixture.world.pass(1000);
  assert.equal(fixture.drains, 0);
  exchange.read();
  fixture.world.pass(50);
  assert.equal(fixture.drains, 1);
  assert.equal(fixture.world.timerCount, 0);
});

test("a large response is sent as fast as the client reads and the source produces it", () => {
  const fixture = new Fixture();
  const exchange = fixture.post(RANGE, "");
  const kvs = Array.from({ length: 3000 }, () => ({ key: KEY, value: Buffer.alloc(100, 1) }));
  const bytes = RangeResponse.encode({ kvs, count: 3000 });
  let at = 0;
  let isReady = false;
  let releases = 0;
  fixture.call.respondFrom(bytes.length, {
    read(maxBytes) {
      if (!isReady) return null;
      const piece = bytes.subarray(at, at + maxBytes);
      at += piece.length;
      return piece;
    },
    released: () => releases++,
  });
  fixture.world.turn();
  assert.equal(at, 0);
  isReady = true;
  fixture.call.resume();
  fixture.world.turn();
  assert.equal(releases, 1);
  assert.ok(exchange.isEnded);
  assert.deepEqual(RangeResponse.decode(bytes).kvs.length, (JSON.parse(exchange.text) as { kvs: [] }).kvs.length);
});

test("a large response that is aborted or canceled releases its source exactly once", () => {
  const fixture = new Fixture();
  let releases = 0;
  const source = { read: () => null, released: () => releases++ };
  const cut = fixture.post(RANGE, "");
  fixture.call.respondFrom(10, source);
  fixture.call.cutOff();
  fixture.call.cutOff();
  assert.ok(cut.isCutOff);
  fixture.post(RANGE, "");
  const { call } = fixture;
  call.respondFrom(10, source);
  fixture.post(RANGE, "").leave();
  fixture.call.respondFrom(10, source);
  assert.equal(releases, 2);
});

test("a large response is rejected while unread ones hold the memory for responses", () => {
  const fixture = new Fixture();
  const statuses = [1, 2].map(() => {
    const exchange = fixture.post("/v3/kv/range", "{}");
    fixture.call.respondFrom(1_000_000, { heldBytes: 0.75 * 1024 ** 3, read: () => null });
    return exchange.status;
  });
  assert.deepEqual(statuses, [200, 503]);
});
