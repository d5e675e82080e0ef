import assert from "node:assert/strict";
import { test } from "node:test";
import { Http1Fixture } from "../testing/raw-client.ts";

const get = (more = ""): string => `GET / HTTP/1.1\r\nHost: a\r\n${more}\r\n`;
const post = (more: string): string => `POST / HTTP/1.1\r\nHost: a\r\n${more}`;
const DATE = "date: Tue, 14 Nov 2023 22:13:21 GMT\r\n";
const STAYS = "connection: keep-alive\r\n\r\n";
const CLOSES = "connection: close\r\n\r\n";

test("a response has Content-Length, Date and the handler's headers", async () => {
  const fixture = new Http1Fixture();
  await fixture.send(get());
  const { exchange } = fixture.asked[0]!;
  exchange.commonHeaders = { vary: "origin" };
  exchange.respond(412, { "x-key": "a\r\nx-evil: 1\u010a\u20ac\xe9" }, "é");
  assert.equal(
    await fixture.heard(),
    `HTTP/1.1 412 Precondition Failed\r\nvary: origin\r\nx-key: a??x-evil: 1??\xe9\r\ncontent-length: 2\r\n${DATE}${STAYS}\xc3\xa9`,
  );
  assert.equal(exchange.isOpen, false);
  exchange.respond(200, {}, "again");
  exchange.cutOff();
  assert.equal(await fixture.heard(), "");
  await fixture.send(get());
  assert.equal(fixture.asked.length, 2);
});

test("responses that must not have a body have none", async () => {
  for (const [request, status, lines, body] of [
    ["HEAD / HTTP/1.1\r\nHost: a\r\n\r\n", 200, "content-length: 3\r\n", ""],
    ["HEAD / HTTP/1.1\r\nHost: a\r\n\r\n", 204, "", ""],
    [get(), 204, "", ""],
    [get(), 304, "", ""],
    [get(), 200, "content-length: 3\r\n", "abc"],
  ] as const) {
    const fixture = new Http1Fixture();
    await fixture.send(request);
    fixture.asked[0]!.exchange.respond(status, {}, "abc");
    const [line = ""] = (await fixture.heard()).split("\r\n", 1);
    await fixture.send(request);
    fixture.asked[1]!.exchange.respond(status, {}, Buffer.from("abc"));
    assert.equal(await fixture.heard(), `${line}\r\n${lines}${DATE}${STAYS}${body}`);
    await fixture.send(request);
    const { exchange } = fixture.asked[2]!;
    exchange.begin(status, { "content-length": "3" });
    exchange.send("abc");
    exchange.end();
    assert.equal(await fixture.heard(), `${line}\r\ncontent-length: 3\r\n${DATE}${STAYS}${body}`);
    assert.deepEqual(fixture.uses.join(" "), "asked answered asked answered asked streams answered");
  }
});

test("a response of unknown length is chunked, or over HTTP/1.0 delimited by closing the connection", async () => {
  const fixture = new Http1Fixture();
  await fixture.send(get());
  const { exchange } = fixture.asked[0]!;
  exchange.begin(200, {});
  assert.equal(
    await fixture.heard(),
    `HTTP/1.1 200 OK\r\n${DATE}connection: keep-alive\r\nTransfer-Encoding: chunked\r\n\r\n`,
  );
  exchange.send("é\n");
  exchange.send("");
  exchange.send(Buffer.alloc(5000, "x"));
  assert.equal(await fixture.heard(), `3\r\n\xc3\xa9\n\r\n1388\r\n${"x".repeat(5000)}\r\n`);
  exchange.end();
  assert.equal(await fixture.heard(), "0\r\n\r\n");

  const old = new Http1Fixture();
  await old.send("GET / HTTP/1.0\r\nConnection: Keep-Alive\r\n\r\n");
  old.asked[0]!.exchange.respond(200, {}, "");
  assert.equal(await old.heard(), `HTTP/1.1 200 OK\r\ncontent-length: 0\r\n${DATE}${STAYS}`);
  await old.send("GET / HTTP/1.0\r\nConnection: Keep-Alive\r\n\r\n");
  old.asked[1]!.exchange.begin(200, {});
  old.asked[1]!.exchange.send("abc");
  old.asked[1]!.exchange.end();
  assert.equal(await old.heard(), `HTTP/1.1 200 OK\r\n${DATE}${CLOSES}abc`);
  assert.ok(old.socket.destroyed);
  assert.deepEqual(old.reasons, ["local"]);
});

test("the connection closes after the response if the client requests that or uses HTTP/1.0", async () => {
  const closing = [
    get("Connection: foo, CLOSE\r\n"),
    get("Connection: close, keep-alive\r\n"),
    "GET / HTTP/1.0\r\n\r\n",
  ];
  for (const request of closing) {
    const fixture = new Http1Fixture();
    await fixture.send(request + get());
    fixture.asked[0]!.exchange.respond(200, {}, "x");
    assert.equal(await fixture.heard(), `HTTP/1.1 200 OK\r\ncontent-length: 1\r\n${DATE}${CLOSES}x`);
    assert.equal(fixture.asked.length, 1);
    assert.ok(fixture.socket.isEnded);
  }
});

test("a response that is aborted or shorter than its Content-Length closes the connection", async () => {
  for (const [headers, spoil] of [
    [{}, "cutOff"],
    [{ "content-length": "5" }, "end"],
  ] as const) {
    const fixture = new Http1Fixture();
    await fixture.send(get());
    const { exchange } = fixture.asked[0]!;
    exchange.begin(200, headers);
    exchange.send("abc");
    exchange[spoil]();
    assert.match(await fixture.heard(), /abc(\r\n)?$/);
    assert.ok(fixture.socket.destroyed);
    assert.equal(fixture.asked[0]!.isCancelled, false);
  }
});

test("a request that offers an upgrade to HTTP/2 is served with its body, and so are the next ones", async () => {
  const fixture = new Http1Fixture();
  const offer = "Connection: Upgrade, HTTP2-Settings\r\nUpgrade: h2c\r\nHTTP2-Settings: AA\r\n";
  const requests = [
    post(`${offer}Content-Length: 3\r\n\r\nabc`),
    get(offer),
    post(`${offer}Transfer-Encoding: chunked\r\n\r\n3\r\ndef\r\n0\r\n\r\n`),
    get(),
  ];
  await fixture.send(requests.join(""));
  for (const [i, body] of ["abc", "", "def", ""].entries()) {
    assert.deepEqual([fixture.asked.length, fixture.asked[i]!.body, fixture.asked[i]!.hasEnded], [i + 1, body, true]);
    fixture.asked[i]!.exchange.respond(200, {}, "");
    assert.match(await fixture.heard(), /^HTTP\/1.1 200 .*keep-alive/s);
  }
});

test("100 Continue is sent when the handler starts reading the body", async () => {
  const request = post("Content-Length: 3\r\nExpect: 100-Continue\r\n\r\n");
  const fixture = new Http1Fixture(() => {});
  await fixture.send(request);
  assert.equal(await fixture.heard(), "");
  const asked = fixture.asked[0]!;
  asked.exchange.readBody(asked);
  assert.equal(await fixture.heard(), "HTTP/1.1 100 Continue\r\n\r\n");
  await fixture.send("abc");
  assert.ok(asked.hasEnded);
  asked.exchange.respond(200, {}, "");
  assert.match(await fixture.heard(), /^HTTP\/1.1 200 .*keep-alive/s);

  // The client may or may not send the body of a rejected request, so the following bytes would be ambiguous.
  await fixture.send(request);
  fixture.asked[1]!.exchange.respond(413, {}, "");
  assert.match(await fixture.heard(), /^HTTP\/1.1 413 .*connection: close/s);

  const hasty = new Http1Fixture();
  await hasty.send(`${request}abc`);
  assert.equal(await hasty.heard(), "");
  assert.equal(hasty.asked[0]!.body, "abc");
});

test("a body is not delivered before readBody or while it is paused", async () => {
  const fixture = new Http1Fixture(() => {});
  await fixture.send(`${post("Content-Length: 200000\r\n\r\n")}abc`);
  const asked = fixture.asked[0]!;
  await fixture.send("x".repeat(70_000));
  assert.ok(fixture.socket.isPaused(), "no more is held than one connection should");
  assert.equal(asked.body, "");
  asked.exchange.readBody(asked);
  await fixture.settle();
  assert.equal(asked.body.length, 70_003);
  assert.ok(!fixture.socket.isPaused());
  asked.exchange.pauseBody();
  await fixture.send("x".repeat(129_997));
  assert.equal(asked.body.length, 70_003);
  asked.exchange.resumeBody();
  await fixture.settle();
  assert.deepEqual([asked.body.length, asked.hasEnded], [200_000, true]);
});

test("after an early response, a small remaining body is discarded and a large one causes a lingering close", async () => {
  const fixture = new Http1Fixture(() => {});
  await fixture.send(`${post("Content-Length: 100000\r\n\r\n")}abc`);
  fixture.asked[0]!.exchange.respond(404, {}, "");
  assert.match(await fixture.heard(), /keep-alive/);
  await fixture.send("x".repeat(99_997) + get());
  assert.equal(fixture.asked.length, 2);

  for (const [head, says] of [
    ["Content-Length: 10000000\r\n\r\n", /connection: close/],
    ["Transfer-Encoding: chunked\r\n\r\nfffffff\r\n", /keep-alive/],
  ] as const) {
    const large = new Http1Fixture(() => {});
    await large.send(post(head));
    large.asked[0]!.exchange.respond(413, {}, "");
    assert.match(await large.heard(), says);
    for (let i = 0; i < 10; i++) await large.send("x".repeat(60_000));
    assert.ok(large.socket.isEnded && !large.socket.destroyed && !large.socket.isPaused());
    large.platform.pass(7000);
    assert.ok(large.socket.destroyed);
  }
});

test("the owner is notified when the client disconnects, and its further output is discarded", async () => {
  const fixture = new Http1Fixture();
  await fixture.send(get());
  fixture.socket.destroy();
  const { exchange, isCancelled } = fixture.asked[0]!;
  assert.ok(isCancelled && !exchange.isOpen);
  exchange.respond(200, {}, "");
  exchange.begin(200, {});
  assert.equal(exchange.send("x"), false);
  exchange.end();
  assert.deepEqual(fixture.reasons, ["peer"]);
});

test("a half-closed client still receives its responses, and its watch continues", async () => {
  const fixture = new Http1Fixture();
  await fixture.send(get() + get());
  await fixture.end();
  fixture.asked[0]!.exchange.respond(200, {}, "first");
  assert.match(await fixture.heard(), /first$/);
  const { exchange, isSideClosed } = fixture.asked[1]!;
  assert.ok(isSideClosed, "its owner may decide otherwise");
  exchange.begin(200, {});
  exchange.send("event");
  assert.match(await fixture.heard(), /event\r\n$/);
  fixture.platform.pass(3_600_000);
  assert.ok(exchange.isOpen && exchange.send("later"));
  assert.match(await fixture.heard(), /later\r\n$/);
  exchange.end();
  assert.equal(await fixture.heard(), "0\r\n\r\n");
  assert.ok(fixture.socket.isEnded);

  const torn = new Http1Fixture();
  await torn.send(`${post("Content-Length: 5\r\n\r\n")}abc`);
  await torn.end();
  assert.ok(torn.asked[0]!.isCancelled && torn.socket.destroyed, "the rest of this request will never come");
});

test("the owner is notified of a half-close even if the body is not read or the owner is set late", async () => {
  const fixture = new Http1Fixture(() => {});
  await fixture.send(get());
  const asked = fixture.asked[0]!;
  asked.exchange.owner = null;
  await fixture.end();
  assert.ok(!asked.isSideClosed);
  asked.exchange.owner = asked;
  fixture.platform.pass(1000);
  assert.ok(asked.isSideClosed);

  const early = new Http1Fixture(() => {});
  await early.send(get());
  await early.end();
  assert.ok(early.asked[0]!.isSideClosed);
});

test("the hooks are notified when a client half-closes with a response outstanding", async () => {
  const fixture = new Http1Fixture();
  await fixture.send(get());
  fixture.asked[0]!.exchange.begin(200, {});
  await fixture.end();
  fixture.asked[0]!.exchange.end();
  await fixture.heard();
  assert.equal(fixture.uses.join(" "), "asked streams mayHaveGone answered");

  const early = new Http1Fixture();
  await early.send(get());
  await early.end();
  early.asked[0]!.exchange.begin(200, {});
  assert.equal(early.uses.join(" "), "asked mayHaveGone", "an answer without end then keeps no place");
});

test("a connection becomes idle once the response is sent and the request body is read", async () => {
  const uploading = new Http1Fixture();
  await uploading.send(`${post("Content-Length: 5\r\n\r\n")}ab`);
  uploading.asked[0]!.exchange.respond(403, {}, "no");
  await uploading.heard();
  assert.equal(uploading.uses.join(" "), "asked");
  await uploading.send("cde");
  assert.equal(uploading.uses.join(" "), "asked answered");

  const reading = new Http1Fixture();
  reading.socket.isStalled = true;
  await reading.send(get());
  reading.asked[0]!.exchange.respond(200, {}, Buffer.alloc(300_000));
  reading.platform.pass(100_000);
  reading.socket.isStalled = false;
  reading.socket.release();
  assert.match(await reading.heard(), /^HTTP\/1.1 200 /);
  assert.equal(reading.uses.join(" "), "asked answered");
});

test("a slow reader causes backpressure and buffers no more than the high-water mark", async () => {
  const fixture = new Http1Fixture();
  fixture.socket.isStalled = true;
  await fixture.send(get());
  const asked = fixture.asked[0]!;
  asked.exchange.begin(200, {});
  const piece = Buffer.alloc(10_000);
  let sent = 0;
  while (asked.exchange.send(piece)) {
    sent++;
    await fixture.settle();
  }
  assert.ok(sent * 10_000 > 200_000 && asked.exchange.queuedBytes < 300_000);
  assert.equal(asked.drains, 0);
  fixture.socket.release();
  await fixture.settle();
  assert.equal(asked.drains, 1);
  assert.ok(asked.exchange.send(piece));
});

test("a client that pipelines many requests and reads nothing is not served further", async () => {
  const body = "x".repeat(100_000);
  const fixture = new Http1Fixture((exchange) => exchange.respond(200, {}, body));
  fixture.socket.isStalled = true;
  await fixture.send(get().repeat(200));
  assert.ok(fixture.asked.length < 5);
  fixture.socket.isStalled = false;
  fixture.socket.release();
  await fixture.settle();
  assert.equal(fixture.asked.length, 200);
  assert.equal((await fixture.heard()).match(/HTTP\/1.1 200/g)!.length, 200);
});

test("responses that exceed the memory budget are rejected, and the largest consumer is disconnected", async () => {
  const fixture = new Http1Fixture(null, { maxUnsentBytes: 1_000_000 });
  await fixture.send(get());
  fixture.asked[0]!.exchange.respond(200, {}, Buffer.alloc(1_000_001));
  assert.match(await fixture.heard(), /^HTTP\/1.1 503 /);
  fixture.socket.isStalled = true;
  await fixture.send(get());
  const { exchange } = fixture.asked[1]!;
  exchange.begin(200, {});
  for (let i = 0; i < 100 && exchange.isOpen; i++) {
    exchange.send(Buffer.alloc(50_000));
    await fixture.settle();
  }
  assert.ok(fixture.asked[1]!.isCancelled);
  assert.deepEqual(fixture.reasons, ["memory"]);
});

test("a response larger than turnBytes is written over several event-loop turns", async () => {
  const fixture = new Http1Fixture();
  await fixture.send(get());
  fixture.asked[0]!.exchange.respond(200, {}, Buffer.alloc(1_000_000, "y"));
  fixture.platform.runTurn();
  assert.ok(fixture.socket.take().length < 300_000);
  assert.equal(fixture.uses.join(" "), "asked");
  assert.ok((await fixture.heard()).length > 700_000);
  assert.equal(fixture.uses.join(" "), "asked answered");
});

test("headers and bodies time out, but idle connections do not", async () => {
  const silent = async (text: string, ms: number): Promise<Http1Fixture> => {
    const fixture = new Http1Fixture();
    await fixture.send(text);
    fixture.platform.pass(ms);
    return fixture;
  };
  assert.equal(await (await silent("GET / HT", 19_000)).heard(), "");
  assert.match(await (await silent("GET / HT", 22_000)).heard(), /^HTTP\/1.1 408 /);
  const body = `${post("Content-Length: 5\r\n\r\n")}ab`;
  assert.equal(await (await silent(body, 59_000)).heard(), "");
  const stalled = await silent(body, 62_000);
  assert.match(await stalled.heard(), /^HTTP\/1.1 408 /);
  assert.ok(stalled.asked[0]!.isCancelled);
  const stream = await silent(`${post("Transfer-Encoding: chunked\r\n\r\n")}1\r\na\r\n`, 3_600_000);
  assert.ok(stream.asked[0]!.exchange.isOpen, "a stream of requests may pause for ever");

  const slow = await silent(post("Content-Length: 10\r\n\r\n"), 0);
  for (let i = 0; i < 10; i++) {
    slow.platform.pass(50_000);
    await slow.send("x");
  }
  assert.ok(slow.asked[0]!.hasEnded, "a slow upload is no attack");
  slow.platform.pass(3_600_000);
  slow.asked[0]!.exchange.respond(200, {}, "");
  assert.match(await slow.heard(), /^HTTP\/1.1 200 /);
  // Load balancers keep connections for ten minutes and more, and lose a request on one that is being closed.
  slow.platform.pass(3_600_000);
  await slow.send(get());
  assert.equal(slow.asked.length, 2);
});

test("a draining server closes idle connections immediately, and busy ones after their responses", async () => {
  const idle = new Http1Fixture();
  await idle.send(get());
  idle.asked[0]!.exchange.respond(200, {}, "");
  await idle.heard();
  const busy = new Http1Fixture();
  await busy.send(get());
  const drained: string[] = [];
  idle.server.drain(1000, () => drained.push("idle"));
  busy.server.drain(1000, () => drained.push("busy"));
  await idle.settle();
  await busy.settle();
  assert.deepEqual(drained, ["idle"]);
  busy.asked[0]!.exchange.respond(200, {}, "");
  assert.match(await busy.heard(), /^HTTP\/1.1 200 .*connection: close/s);
  assert.deepEqual(drained, ["idle", "busy"]);

  const watching = new Http1Fixture();
  await watching.send(get());
  watching.asked[0]!.exchange.begin(200, {});
  watching.server.drain(1000, () => drained.push("watching"));
  watching.platform.pass(1000);
  assert.ok(watching.asked[0]!.isCancelled);
  assert.equal(drained.length, 3);
});
