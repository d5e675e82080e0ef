import assert from "node:assert/strict";
import { test } from "node:test";
import { Http1Fixture } from "../testing/raw-client.ts";

const get = (more = ""): string => `GET / HTTP/1.1\r\nHost: a\r\n${more}\r\n`;
const post = (more: string): string => `POST / HTTP/1.1\r\nHost: a\r\n${more}`;
const DATE = "date: Tue, 14 Nov 2023 22:13:21 GMT\r\n";
const STAYS = "connection: keep-alive\r\n\r\n";
const CLOSES = "connection: close\r\n\r\n";

test("a response has Content-Length, Date and the handler's headers", () => {
  const fixture = new Http1Fixture();
  fixture.send(get());
  const { exchange } = fixture.asked[0]!;
  exchange.commonHeaders = { vary: "origin" };
  exchange.respond(412, { "x-key": "a\r\nx-evil: 1\u010a\u20ac\xe9" }, "é");
  assert.equal(
    fixture.heard(),
    `HTTP/1.1 412 Precondition Failed\r\nvary: origin\r\nx-key: a??x-evil: 1??\xe9\r\ncontent-length: 2\r\n${DATE}${STAYS}\xc3\xa9`,
  );
  assert.equal(exchange.isOpen, false);
  exchange.respond(200, {}, "again");
  exchange.cutOff();
  assert.equal(fixture.heard(), "");
  fixture.send(get());
  assert.equal(fixture.asked.length, 2);
});

test("responses that must not have a body have none", () => {
  for (const [request, status, lines, body] of [
    ["HEAD / HTTP/1.1\r\nHost: a\r\n\r\n", 200, "content-length: 3\r\n", ""],
    ["HEAD / HTTP/1.1\r\nHost: a\r\n\r\n", 204, "", ""],
    [get(), 204, "", ""],
    [get(), 304, "", ""],
    [get(), 200, "content-length: 3\r\n", "abc"],
  ] as const) {
    const fixture = new Http1Fixture();
    fixture.send(request);
    fixture.asked[0]!.exchange.respond(status, {}, "abc");
    const [line = ""] = fixture.heard().split("\r\n", 1);
    fixture.send(request);
    fixture.asked[1]!.exchange.respond(status, {}, Buffer.from("abc"));
    assert.equal(fixture.heard(), `${line}\r\n${lines}${DATE}${STAYS}${body}`);
    fixture.send(request);
    const { exchange } = fixture.asked[2]!;
    exchange.begin(status, { "content-length": "3" });
    exchange.send("abc");
    exchange.end();
    assert.equal(fixture.heard(), `${line}\r\ncontent-length: 3\r\n${DATE}${STAYS}${body}`);
    assert.deepEqual(fixture.uses.join(" "), "asked answered asked answered asked streams answered");
  }
});

test("a response of unknown length is chunked, or over HTTP/1.0 delimited by closing the connection", () => {
  const fixture = new Http1Fixture();
  fixture.send(get());
  const { exchange } = fixture.asked[0]!;
  exchange.begin(200, {});
  assert.equal(fixture.heard(), `HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n${DATE}${STAYS}`);
  exchange.send("é\n");
  exchange.send("");
  exchange.send(Buffer.alloc(5000, "x"));
  assert.equal(fixture.heard(), `3\r\n\xc3\xa9\n\r\n1388\r\n${"x".repeat(5000)}\r\n`);
  exchange.end();
  assert.equal(fixture.heard(), "0\r\n\r\n");

  const old = new Http1Fixture();
  old.send("GET / HTTP/1.0\r\nConnection: Keep-Alive\r\n\r\n");
  old.asked[0]!.exchange.respond(200, {}, "");
  assert.equal(old.heard(), `HTTP/1.1 200 OK\r\ncontent-length: 0\r\n${DATE}${STAYS}`);
  old.send("GET / HTTP/1.0\r\nConnection: Keep-Alive\r\n\r\n");
  old.asked[1]!.exchange.begin(200, {});
  old.asked[1]!.exchange.send("abc");
  old.asked[1]!.exchange.end();
  assert.equal(old.heard(), `HTTP/1.1 200 OK\r\n${DATE}${CLOSES}abc`);
  assert.ok(old.socket.destroyed);
  assert.deepEqual(old.reasons, ["local"]);
});

test("the connection closes after the response if the client requests that or uses HTTP/1.0", () => {
  const closing = [
    get("Connection: foo, CLOSE\r\n"),
    get("Connection: close, keep-alive\r\n"),
    "GET / HTTP/1.0\r\n\r\n",
  ];
  for (const request of closing) {
    const fixture = new Http1Fixture();
    fixture.send(request + get());
    fixture.asked[0]!.exchange.respond(200, {}, "x");
    assert.equal(fixture.heard(), `HTTP/1.1 200 OK\r\ncontent-length: 1\r\n${DATE}${CLOSES}x`);
    assert.equal(fixture.asked.length, 1);
    assert.ok(fixture.socket.isEnded);
  }
});

test("a response that is aborted or shorter than its Content-Length closes the connection", () => {
  for (const [headers, spoil] of [
    [{}, "cutOff"],
    [{ "content-length": "5" }, "end"],
  ] as const) {
    const fixture = new Http1Fixture();
    fixture.send(get());
    const { exchange } = fixture.asked[0]!;
    exchange.begin(200, headers);
    exchange.send("abc");
    exchange[spoil]();
    assert.match(fixture.heard(), /abc(\r\n)?$/);
    assert.ok(fixture.socket.destroyed);
    assert.equal(fixture.asked[0]!.isCancelled, false);
  }
});

test("100 Continue is sent when the handler starts reading the body", () => {
  const request = post("Content-Length: 3\r\nExpect: 100-Continue\r\n\r\n");
  const fixture = new Http1Fixture(() => {});
  fixture.send(request);
  assert.equal(fixture.heard(), "");
  const asked = fixture.asked[0]!;
  asked.exchange.readBody(asked);
  assert.equal(fixture.heard(), "HTTP/1.1 100 Continue\r\n\r\n");
  fixture.send("abc");
  assert.ok(asked.hasEnded);
  asked.exchange.respond(200, {}, "");
  assert.match(fixture.heard(), /^HTTP\/1.1 200 .*keep-alive/s);

  // The client may or may not send the body of a rejected request, so the following bytes would be ambiguous.
  fixture.send(request);
  fixture.asked[1]!.exchange.respond(413, {}, "");
  assert.match(fixture.heard(), /^HTTP\/1.1 413 .*connection: close/s);

  const hasty = new Http1Fixture();
  hasty.send(`${request}abc`);
  assert.equal(hasty.heard(), "");
  assert.equal(hasty.asked[0]!.body, "abc");
});

test("a body is not delivered before readBody or while it is paused", () => {
  const fixture = new Http1Fixture(() => {});
  fixture.send(`${post("Content-Length: 200000\r\n\r\n")}abc`);
  const asked = fixture.asked[0]!;
  fixture.send("x".repeat(70_000));
  assert.ok(fixture.socket.isPaused(), "no more is held than one connection should");
  assert.equal(asked.body, "");
  asked.exchange.readBody(asked);
  fixture.platform.turn();
  assert.equal(asked.body.length, 70_003);
  assert.ok(!fixture.socket.isPaused());
  asked.exchange.pauseBody();
  fixture.send("x".repeat(129_997));
  assert.equal(asked.body.length, 70_003);
  asked.exchange.resumeBody();
  fixture.platform.turn();
  assert.deepEqual([asked.body.length, asked.hasEnded], [200_000, true]);
});

test("after an early response, a small remaining body is discarded and a large one causes a lingering close", () => {
  const fixture = new Http1Fixture(() => {});
  fixture.send(`${post("Content-Length: 100000\r\n\r\n")}abc`);
  fixture.asked[0]!.exchange.respond(404, {}, "");
  assert.match(fixture.heard(), /keep-alive/);
  fixture.send("x".repeat(99_997) + get());
  assert.equal(fixture.asked.length, 2);

  for (const [head, says] of [
    ["Content-Length: 10000000\r\n\r\n", /connection: close/],
    ["Transfer-Encoding: chunked\r\n\r\nfffffff\r\n", /keep-alive/],
  ] as const) {
    const large = new Http1Fixture(() => {});
    large.send(post(head));
    large.asked[0]!.exchange.respond(413, {}, "");
    assert.match(large.heard(), says);
    for (let i = 0; i < 10; i++) large.send("x".repeat(60_000));
    assert.ok(large.socket.isEnded && !large.socket.destroyed && !large.socket.isPaused());
    large.platform.pass(7000);
    assert.ok(large.socket.destroyed);
  }
});

test("the owner is notified when the client disconnects, and its further output is discarded", () => {
  const fixture = new Http1Fixture();
  fixture.send(get());
  fixture.socket.destroy();
  const { exchange, isCancelled } = fixture.asked[0]!;
  assert.ok(isCancelled && !exchange.isOpen);
  exchange.respond(200, {}, "");
  exchange.begin(200, {});
  assert.equal(exchange.send("x"), false);
  exchange.end();
  assert.deepEqual(fixture.reasons, ["peer"]);
});

test("a half-closed client still receives its responses, and its watch continues", () => {
  const fixture = new Http1Fixture();
  fixture.send(get() + get());
  fixture.end();
  fixture.asked[0]!.exchange.respond(200, {}, "first");
  assert.match(fixture.heard(), /first$/);
  const { exchange, isSideClosed } = fixture.asked[1]!;
  assert.ok(isSideClosed, "its owner may decide otherwise");
  exchange.begin(200, {});
  exchange.send("event");
  assert.match(fixture.heard(), /event\r\n$/);
  fixture.platform.pass(3_600_000);
  assert.ok(exchange.isOpen && exchange.send("later"));
  assert.match(fixture.heard(), /later\r\n$/);
  exchange.end();
  assert.equal(fixture.heard(), "0\r\n\r\n");
  assert.ok(fixture.socket.isEnded);

  const torn = new Http1Fixture();
  torn.send(`${post("Content-Length: 5\r\n\r\n")}abc`);
  torn.end();
  assert.ok(torn.asked[0]!.isCancelled && torn.socket.destroyed, "the rest of this request will never come");
});

test("the owner is notified of a half-close even if the body is not read or the owner is set late", () => {
  const fixture = new Http1Fixture(() => {});
  fixture.send(get());
  const asked = fixture.asked[0]!;
  asked.exchange.owner = null;
  fixture.end();
  assert.ok(!asked.isSideClosed);
  asked.exchange.owner = asked;
  fixture.platform.pass(1000);
  assert.ok(asked.isSideClosed);

  const early = new Http1Fixture(() => {});
  early.send(get());
  early.end();
  assert.ok(early.asked[0]!.isSideClosed);
});

test("the hooks are notified when a client half-closes with a response outstanding", () => {
  const fixture = new Http1Fixture();
  fixture.send(get());
  fixture.asked[0]!.exchange.begin(200, {});
  fixture.end();
  fixture.asked[0]!.exchange.end();
  fixture.heard();
  assert.equal(fixture.uses.join(" "), "asked streams mayHaveGone answered");

  const early = new Http1Fixture();
  early.send(get());
  early.end();
  early.asked[0]!.exchange.begin(200, {});
  assert.equal(early.uses.join(" "), "asked mayHaveGone", "an answer without end then keeps no place");
});

test("a connection becomes idle once the response is sent and the request body is read", () => {
  const uploading = new Http1Fixture();
  uploading.send(`${post("Content-Length: 5\r\n\r\n")}ab`);
  uploading.asked[0]!.exchange.respond(403, {}, "no");
  uploading.heard();
  assert.equal(uploading.uses.join(" "), "asked");
  uploading.send("cde");
  assert.equal(uploading.uses.join(" "), "asked answered");

  const reading = new Http1Fixture();
  reading.socket.isStalled = true;
  reading.send(get());
  reading.asked[0]!.exchange.respond(200, {}, Buffer.alloc(300_000));
  reading.platform.pass(100_000);
  reading.socket.isStalled = false;
  reading.socket.release();
  assert.match(reading.heard(), /^HTTP\/1.1 200 /);
  assert.equal(reading.uses.join(" "), "asked answered");
});

test("a slow reader causes backpressure and buffers no more than the high-water mark", () => {
  const fixture = new Http1Fixture();
  fixture.socket.isStalled = true;
  fixture.send(get());
  const asked = fixture.asked[0]!;
  asked.exchange.begin(200, {});
  const piece = Buffer.alloc(10_000);
  let sent = 0;
  while (asked.exchange.send(piece)) {
    sent++;
    fixture.platform.turn();
  }
  assert.ok(sent * 10_000 > 200_000 && asked.exchange.queuedBytes < 300_000);
  assert.equal(asked.drains, 0);
  fixture.socket.release();
  fixture.platform.turn();
  assert.equal(asked.drains, 1);
  assert.ok(asked.exchange.send(piece));
});

test("a client that pipelines many requests and reads nothing is not served further", () => {
  const body = "x".repeat(100_000);
  const fixture = new Http1Fixture((exchange) => exchange.respond(200, {}, body));
  fixture.socket.isStalled = true;
  fixture.send(get().repeat(200));
  assert.ok(fixture.asked.length < 5);
  fixture.socket.isStalled = false;
  fixture.socket.release();
  fixture.platform.turn();
  assert.equal(fixture.asked.length, 200);
  assert.equal(fixture.heard().match(/HTTP\/1.1 200/g)!.length, 200);
});

test("responses that exceed the memory budget are rejected, and the largest consumer is disconnected", () => {
  const fixture = new Http1Fixture(null, { maxUnsentBytes: 1_000_000 });
  fixture.send(get());
  fixture.asked[0]!.exchange.respond(200, {}, Buffer.alloc(1_000_001));
  assert.match(fixture.heard(), /^HTTP\/1.1 503 /);
  fixture.socket.isStalled = true;
  fixture.send(get());
  const { exchange } = fixture.asked[1]!;
  exchange.begin(200, {});
  for (let i = 0; i < 100 && exchange.isOpen; i++) {
    exchange.send(Buffer.alloc(50_000));
    fixture.platform.turn();
  }
  assert.ok(fixture.asked[1]!.isCancelled);
  assert.deepEqual(fixture.reasons, ["memory"]);
});

test("a response larger than turnBytes is written over several event-loop turns", () => {
  const fixture = new Http1Fixture();
  fixture.send(get());
  fixture.asked[0]!.exchange.respond(200, {}, Buffer.alloc(1_000_000, "y"));
  fixture.platform.runTurn();
  assert.ok(fixture.socket.take().length < 300_000);
  assert.equal(fixture.uses.join(" "), "asked");
  assert.ok(fixture.heard().length > 700_000);
  assert.equal(fixture.uses.join(" "), "asked answered");
});

test("headers and bodies time out, but idle connections do not", () => {
  const silent = (text: string, ms: number): Http1Fixture => {
    const fixture = new Http1Fixture();
    fixture.send(text);
    fixture.platform.pass(ms);
    return fixture;
  };
  assert.equal(silent("GET / HT", 19_000).heard(), "");
  assert.match(silent("GET / HT", 22_000).heard(), /^HTTP\/1.1 408 /);
  const body = `${post("Content-Length: 5\r\n\r\n")}ab`;
  assert.equal(silent(body, 59_000).heard(), "");
  const stalled = silent(body, 62_000);
  assert.match(stalled.heard(), /^HTTP\/1.1 408 /);
  assert.ok(stalled.asked[0]!.isCancelled);
  const stream = silent(`${post("Transfer-Encoding: chunked\r\n\r\n")}1\r\na\r\n`, 3_600_000);
  assert.ok(stream.asked[0]!.exchange.isOpen, "a stream of requests may pause for ever");

  const slow = silent(post("Content-Length: 10\r\n\r\n"), 0);
  for (let i = 0; i < 10; i++) {
    slow.platform.pass(50_000);
    slow.send("x");
  }
  assert.ok(slow.asked[0]!.hasEnded, "a slow upload is no attack");
  slow.platform.pass(3_600_000);
  slow.asked[0]!.exchange.respond(200, {}, "");
  assert.match(slow.heard(), /^HTTP\/1.1 200 /);
  // Load balancers keep connections for ten minutes and more, and lose a request on one that is being closed.
  slow.platform.pass(3_600_000);
  slow.send(get());
  assert.equal(slow.asked.length, 2);
});

test("a draining server closes idle connections immediately, and busy ones after their responses", () => {
  const idle = new Http1Fixture();
  idle.send(get());
  idle.asked[0]!.exchange.respond(200, {}, "");
  idle.heard();
  const busy = new Http1Fixture();
  busy.send(get());
  const drained: string[] = [];
  idle.server.drain(1000, () => drained.push("idle"));
  busy.server.drain(1000, () => drained.push("busy"));
  idle.platform.turn();
  busy.platform.turn();
  assert.deepEqual(drained, ["idle"]);
  busy.asked[0]!.exchange.respond(200, {}, "");
  assert.match(busy.heard(), /^HTTP\/1.1 200 .*connection: close/s);
  assert.deepEqual(drained, ["idle", "busy"]);

  const watching = new Http1Fixture();
  watching.send(get());
  watching.asked[0]!.exchange.begin(200, {});
  watching.server.drain(1000, () => drained.push("watching"));
  watching.platform.pass(1000);
  assert.ok(watching.asked[0]!.isCancelled);
  assert.equal(drained.length, 3);
});
