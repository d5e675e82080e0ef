import assert from "node:assert/strict";
import { test } from "node:test";
import { type FuzzRandom, property, sweep } from "@quorate/platform/testing";
import { Http1Fixture } from "../testing/raw-client.ts";

const HOST = "Host: a\r\n";

/** Sends `text`, split at the given offsets. */
async function sendInPieces(fixture: Http1Fixture, text: string, cuts: readonly number[]): Promise<void> {
  let from = 0;
  for (const cut of [...cuts, text.length]) {
    await fixture.send(text.slice(from, cut));
    from = cut;
  }
}

const GOOD: readonly [what: string, request: string, seen: string, body?: string][] = [
  ["a GET", `GET /a?b=c HTTP/1.1\r\n${HOST}\r\n`, "GET /a?b=c 1.1 a"],
  ["empty lines before a request", `\r\n\r\nGET / HTTP/1.1\r\n${HOST}\r\n`, "GET / 1.1 a"],
  ["HTTP/1.0 without a host", "GET / HTTP/1.0\r\n\r\n", "GET / 1.0 "],
  ["a whole URL as the target, whose host counts", `GET http://b:1/c?d HTTP/1.1\r\n${HOST}\r\n`, "GET /c?d 1.1 b:1"],
  ["a URL without a path", `GET HTTPS://b?d HTTP/1.1\r\n${HOST}\r\n`, "GET /?d 1.1 b"],
  ["an asterisk", `OPTIONS * HTTP/1.1\r\n${HOST}\r\n`, "OPTIONS * 1.1 a"],
  ["an IPv6 host", "GET / HTTP/1.1\r\nhOST: \t[::1]:2379 \r\n\r\n", "GET / 1.1 [::1]:2379"],
  ["a target with bytes that are not ASCII", `GET /\xc3\xa9 HTTP/1.1\r\n${HOST}\r\n`, "GET /%c3%a9 1.1 a"],
  ["a target after two spaces", `GET  / HTTP/1.1\r\n${HOST}\r\n`, "GET / 1.1 a"],
  ["a body of known length", `PUT / HTTP/1.1\r\n${HOST}CONTENT-LENGTH: 5\r\n\r\nab\r\nc`, "PUT / 1.1 a", "ab\r\nc"],
  ["an empty body", `PUT / HTTP/1.1\r\n${HOST}Content-Length: 0\r\n\r\n`, "PUT / 1.1 a", ""],
  [
    "chunks, with extensions and trailers",
    `POST / HTTP/1.1\r\n${HOST}Transfer-Encoding: Chunked\r\n\r\n3;a="b"\r\nabc\r\n00A\r\n0123456789\r\n0\r\nX: y\r\nZ:\r\n\r\n`,
    "POST / 1.1 a",
    "abc0123456789",
  ],
  [
    "no chunk but the last",
    `POST / HTTP/1.1\r\n${HOST}Transfer-Encoding: chunked\r\n\r\n0\r\n\r\n`,
    "POST / 1.1 a",
    "",
  ],
];

for (const [what, request, seen, body = ""] of GOOD) {
  test(`${what} is parsed however the bytes are split`, async () => {
    for (let cut = 0; cut < request.length; cut++) {
      const fixture = new Http1Fixture();
      await sendInPieces(fixture, request, [cut]);
      assert.equal(fixture.asked.length, 1, `cut at ${cut}`);
      const { exchange, hasEnded, body: read } = fixture.asked[0]!;
      const { method, target, version, host } = exchange.request;
      assert.deepEqual([`${method} ${target} ${version} ${host}`, read, hasEnded], [seen, body, true], `cut at ${cut}`);
    }
  });
}

const BAD: readonly [what: string, request: string, status: number][] = [
  ["no Host", "GET / HTTP/1.1\r\n\r\n", 400],
  ["two Hosts", `GET / HTTP/1.1\r\n${HOST}${HOST}\r\n`, 400],
  ["a Host with a path", "GET / HTTP/1.1\r\nHost: a/b\r\n\r\n", 400],
  ["a user in its URL", `GET http://u@b/ HTTP/1.1\r\n${HOST}\r\n`, 400],
  ["two lengths", `POST / HTTP/1.1\r\n${HOST}Content-Length: 1\r\nContent-Length: 1\r\n\r\na`, 400],
  ["a list of lengths", `POST / HTTP/1.1\r\n${HOST}Content-Length: 1, 1\r\n\r\na`, 400],
  ["a length with a sign", `POST / HTTP/1.1\r\n${HOST}Content-Length: +1\r\n\r\na`, 400],
  ["an empty length", `POST / HTTP/1.1\r\n${HOST}Content-Length:\r\n\r\na`, 400],
  ["a length that no number holds", `POST / HTTP/1.1\r\n${HOST}Content-Length: 9007199254740993\r\n\r\na`, 400],
  [
    "length and chunks",
    `POST / HTTP/1.1\r\n${HOST}Content-Length: 5\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n`,
    400,
  ],
  [
    "chunks and length",
    `POST / HTTP/1.1\r\n${HOST}Transfer-Encoding: chunked\r\nContent-Length: 5\r\n\r\n0\r\n\r\n`,
    400,
  ],
  ["chunks over HTTP/1.0", "POST / HTTP/1.0\r\nTransfer-Encoding: chunked\r\n\r\n0\r\n\r\n", 400],
  ["an unknown coding", `POST / HTTP/1.1\r\n${HOST}Transfer-Encoding: gzip, chunked\r\n\r\n`, 501],
  [
    "chunks in chunks",
    `POST / HTTP/1.1\r\n${HOST}Transfer-Encoding: chunked\r\nTransfer-Encoding: chunked\r\n\r\n`,
    400,
  ],
  ["a coding with a vertical tab", `POST / HTTP/1.1\r\n${HOST}Transfer-Encoding: \x0bchunked\r\n\r\n`, 400],
  ["a space before a colon", `GET / HTTP/1.1\r\n${HOST}X : y\r\n\r\n`, 400],
  ["a header without a name", `GET / HTTP/1.1\r\n${HOST}: y\r\n\r\n`, 400],
  ["a header without a colon", `GET / HTTP/1.1\r\n${HOST}abc\r\n\r\n`, 400],
  ["a folded line", `GET / HTTP/1.1\r\n${HOST}X: y\r\n z\r\n\r\n`, 400],
  ["a space before the first header", `GET / HTTP/1.1\r\n ${HOST}\r\n`, 400],
  ["a bare CR in a header", `GET / HTTP/1.1\r\n${HOST}X: y\rZ: 1\r\n\r\n`, 400],
  ["a bare LF after a header", `GET / HTTP/1.1\r\n${HOST}X: y\nZ: 1\r\n\r\n`, 400],
  ["a bare LF after the request line", `GET / HTTP/1.1\n${HOST}\r\n`, 400],
  ["a bare LF as the empty line", `GET / HTTP/1.1\r\n${HOST}\n`, 400],
  ["a bare CR as the empty line", `GET / HTTP/1.1\r\n${HOST}\rX`, 400],
  ["a second Host after thousands of headers", `GET / HTTP/1.1\r\n${HOST}${"X: y\r\n".repeat(3000)}${HOST}\r\n`, 400],
  ["a zero byte", `GET / HTTP/1.1\r\n${HOST}X: \0\r\n\r\n`, 400],
  ["a space in the target", `GET /a b HTTP/1.1\r\n${HOST}\r\n`, 400],
  ["no version", `GET /\r\n${HOST}\r\n`, 505],
  ["a target that is no path", `GET a HTTP/1.1\r\n${HOST}\r\n`, 400],
  ["a tunnel", `CONNECT a:80 HTTP/1.1\r\n${HOST}\r\n`, 400],
  ["an unknown version", `GET / HTTP/2.0\r\n${HOST}\r\n`, 505],
  ["an unknown expectation", `POST / HTTP/1.1\r\n${HOST}Expect: more\r\n\r\n`, 417],
  ["a head of more than 64 KiB", `GET / HTTP/1.1\r\n${HOST}X: ${"x".repeat(65_536)}\r\n\r\n`, 431],
  ["a head of more than 64 KiB that does not end", `GET / HTTP/1.1\r\n${HOST}X: ${"x".repeat(65_536)}`, 431],
  ...[
    ["no size", "\r\nabc"],
    ["a size with a sign", "-1\r\n"],
    ["a size with 0x", "0x1\r\na\r\n"],
    ["a space after a size", "1 \r\na\r\n"],
    ["a size that is too long", "10000000000000000\r\n"],
    ["a bare LF after a size", "1\na\r\n"],
    ["a bare LF in an extension", "1;\na\r\n"],
    ["a bare CR in an extension", "1;\ra\r\n"],
    ["more bytes than the size says", "1\r\nab\r\n"],
    ["a bare LF after its bytes", "1\r\na\n"],
    ["a bare LF after a trailer", "0\r\nX: y\n\r\n"],
    ["a bare LF at its end", `0\r\n\nGET /smuggled HTTP/1.1\r\n${HOST}`],
    ["an extension without end", `1;${"x".repeat(20_000)}`],
    ["trailers without end", `0\r\n${"X: y\r\n".repeat(40_000)}`],
  ].map(([what, body]): [string, string, number] => [
    `a chunk with ${what}`,
    `POST / HTTP/1.1\r\n${HOST}Transfer-Encoding: chunked\r\n\r\n${body}`,
    400,
  ]),
];

for (const [what, request, status] of BAD) {
  test(`a request with ${what} is rejected, and nothing after it is read`, async () => {
    const fixture = new Http1Fixture();
    await fixture.send(`${request}\r\n\r\nGET /smuggled HTTP/1.1\r\n${HOST}\r\n`);
    const heard = await fixture.heard();
    assert.match(heard, new RegExp(`^HTTP/1.1 ${status} .*\r\nconnection: close\r\n\r\n.+\n$`, "s"));
    assert.equal(heard.match(/^HTTP\/1\.1 \d{3} /gm)!.length, 1);
    assert.ok(fixture.socket.isEnded);
    assert.ok(fixture.asked.every(({ exchange, hasEnded }) => !exchange.isOpen && !hasEnded));
    assert.ok(!fixture.asked.some(({ exchange }) => exchange.request.target === "/smuggled"));
  });
}

test("bytes that are not ASCII are percent-encoded in the target alone, however the bytes are split", async () => {
  const request = `PUT /?\xe9 HTTP/1.1\r\n${HOST}X: \xe9\r\nContent-Length: 1\r\n\r\n\xe9`;
  for (let cut = 0; cut < request.length; cut++) {
    const fixture = new Http1Fixture();
    await sendInPieces(fixture, request, [cut]);
    const { exchange, body } = fixture.asked[0]!;
    assert.deepEqual([exchange.request.target, exchange.request.header("x"), body], ["/?%e9", "\xe9", "\xe9"]);
  }
});

test("a header value with a trailing carriage return is rejected with a hint", async () => {
  const fixture = new Http1Fixture();
  await fixture.send(`PUT / HTTP/1.1\r\n${HOST}If-Match: "7"\r\r\nX: y\r\n\r\n`);
  assert.match(await fixture.heard(), /^HTTP\/1\.1 400 .*carriage return/s);
});

test("headers of the maximum size may arrive in chunks", async () => {
  const fixture = new Http1Fixture();
  const head = `GET / HTTP/1.1\r\n${HOST}X: ${"x".repeat(65_536)}`;
  await fixture.send(head.slice(0, 65_536));
  assert.ok(!fixture.socket.isPaused());
  await fixture.send(head.slice(65_536));
  assert.match(await fixture.heard(), /^HTTP\/1.1 431 /);
});

test("headers are found by their names in lower case, and several of a name are joined", async () => {
  const fixture = new Http1Fixture();
  const lines = ["X-Long:  a b\t", "x_under: 1", "X: 1", "XX: 2", "x: 3", "Empty:", "X-:4", "colon:x: y"];
  await fixture.send(`GET / HTTP/1.1\r\n${HOST}${lines.join("\r\n")}\r\n\r\nX-After: 1\r\n`);
  const { request } = fixture.asked[0]!.exchange;
  for (const [name, value] of [
    ["x-long", "a b"],
    ["x_under", "1"],
    ["x", "1, 3"],
    ["xx", "2"],
    ["empty", ""],
    ["x-", "4"],
    ["colon", "x: y"],
    ["host", "a"],
    ["x-after", undefined],
    ["", undefined],
  ] as const) {
    assert.equal(request.header(name), value, name);
  }
});

property("any row of requests is read alike, however its bytes are cut", async (round) => {
  const request = (random: FuzzRandom, i: number): { wire: string; seen: string } => {
    const body = random.list(random.below(40), () => "ab\r\n0:"[random.below(6)]!).join("");
    const start = `POST /${i} HTTP/1.1\r\n${HOST}`;
    const seen = `/${i} ${body}`;
    if (random.below(2) === 0) return { wire: `${start}Content-Length: ${body.length}\r\n\r\n${body}`, seen };
    let chunks = "";
    for (let at = 0; at < body.length;) {
      const size = 1 + random.below(body.length - at);
      chunks += `${size.toString(16)}\r\n${body.slice(at, at + size)}\r\n`;
      at += size;
    }
    return { wire: `${start}Transfer-Encoding: chunked\r\n\r\n${chunks}0\r\n\r\n`, seen };
  };
  for (const random of round.cases(sweep({ quick: 100, thorough: 300 }))) {
    const requests = Array.from({ length: 1 + random.below(5) }, (_, i) => request(random, i));
    const wire = requests.map((each) => each.wire).join("");
    const cuts = Array.from({ length: random.below(12) }, () => random.below(wire.length)).sort((a, b) => a - b);
    const isLate = random.below(2) === 0;
    const fixture = new Http1Fixture((exchange) => {
      const asked = fixture.asked.at(-1)!;
      exchange.readBody({
        received: (bytes) => asked.received(bytes),
        ended: () => {
          const answer = (): void => exchange.respond(200, {}, `${exchange.request.target} ${asked.body}`);
          if (isLate) fixture.platform.nextTurn(answer);
          else answer();
        },
      });
    });
    await sendInPieces(fixture, wire, cuts);
    const answers = (await fixture.heard()).split(/HTTP\/1\.1 200 OK\r\n(?:[\w-]+: [^\r]*\r\n)+\r\n/);
    assert.deepEqual(answers, ["", ...requests.map(({ seen }) => seen)]);
  }
});

property("whatever is done to a request's bytes, the server answers or waits", async (round) => {
  const wires = GOOD.map(([, request]) => request);
  const bytes = "\r\n :;,/*0fF\0\x80\xffGH";
  for (const random of round.cases(sweep({ quick: 500, thorough: 3000 }))) {
    let wire = wires[random.below(wires.length)]! + wires[random.below(wires.length)]!;
    for (let changes = 1 + random.below(3); changes > 0; changes--) {
      const at = random.below(wire.length);
      const put = random.below(3) === 0 ? "" : bytes[random.below(bytes.length)]!;
      wire = wire.slice(0, at) + put + wire.slice(at + random.below(2));
    }
    const fixture = new Http1Fixture((exchange) => {
      if (random.below(2) === 0) exchange.respond(200, {}, "");
      else exchange.readBody({ received() {}, ended: () => exchange.respond(200, {}, "") });
    });
    await sendInPieces(fixture, wire, [random.below(wire.length)]);
    const statuses = [...(await fixture.heard()).matchAll(/^HTTP\/1.1 (\d+)/gm)].map(([, status]) => status!);
    assert.ok(
      statuses.slice(0, -1).every((status) => status === "200"),
      "a refusal is the last answer",
    );
    assert.ok(fixture.asked.every(({ exchange }, i) => !exchange.isOpen || i === fixture.asked.length - 1));
    await fixture.end();
    fixture.platform.pass(7000);
    assert.ok(fixture.socket.destroyed, "the connection is left open");
    assert.equal(fixture.reasons.length, 1);
  }
});

test("headers are found by their names in lower case, which can be listed", async () => {
  const fixture = new Http1Fixture();
  await fixture.send(`GET / HTTP/1.1\r\n${HOST}X-a:1\r\nx-A: 2 \r\nEmpty:\r\n\r\n`);
  const { request } = fixture.asked[0]!.exchange;
  assert.deepEqual(request.names(), ["host", "x-a", "x-a", "empty"]);
  assert.deepEqual([request.header("x-a"), request.header("empty"), request.header("x")], ["1, 2", "", undefined]);
});

property("damaged requests get the same answers however their bytes are cut", async (round) => {
  const answersTo = async (chunks: readonly Buffer[]): Promise<string[]> => {
    const fixture = new Http1Fixture((exchange) => {
      const asked = fixture.asked.at(-1)!;
      const ended = (): void => exchange.respond(200, {}, `${exchange.request.target} ${asked.body}`);
      exchange.readBody({ received: (bytes) => asked.received(bytes), ended });
    });
    for (const chunk of chunks) await fixture.send(chunk.toString("latin1"));
    // If the headers have two errors, the split determines which is reported first.
    return (await fixture.heard()).split(/HTTP\/1\.1 [45]\d\d .*/s);
  };
  for (const chance of round.cases(sweep({ quick: 100, thorough: 300 }))) {
    const words = ["\r\n", "Content-Length: 3\r\n", "Transfer-Encoding: chunked\r\n", "Connection: close\r\n"];
    const bytes = Buffer.from(chance.mutatedText(chance.pick(GOOD)[1] + chance.pick(GOOD)[1], words), "latin1");
    // Append an empty line, so that no error stays undetected in an unterminated line.
    const whole = Buffer.concat([bytes, Buffer.from("\r\n\r\n")]);
    assert.deepEqual(await answersTo(chance.chunks(whole)), await answersTo([whole]));
  }
});
