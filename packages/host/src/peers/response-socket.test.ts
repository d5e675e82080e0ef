import assert from "node:assert/strict";
import { type ClientRequest, request as httpRequest, type IncomingMessage } from "node:http";
import { type AddressInfo, connect, createServer, type Server, type Socket } from "node:net";
import { after, before, test } from "node:test";
import { turns, until } from "@quorate/platform/testing";
import { SharedReadBuffer } from "../system/socket-fast-path.ts";
import { ResponseSocket } from "./response-socket.ts";

let server: Server;
/** The server's behavior after it has read the request. */
let serve: (socket: Socket) => void;

before(async () => {
  server = createServer((socket) => {
    socket.on("error", () => {});
    socket.once("data", () => serve(socket));
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
});
after(() => server.close());

interface Asked {
  readonly request: ClientRequest;
  readonly answer: ResponseSocket;
  readonly response: Promise<IncomingMessage>;
}

/**
 * Sends a request. `sharesBuffer` is false for a Node version that cannot share a read buffer. `decide` is
 * called in the "response" event.
 */
function ask(sharesBuffer: boolean, decide: (answer: ResponseSocket, response: IncomingMessage) => void): Asked {
  const { port } = server.address() as AddressInfo;
  const answer = new ResponseSocket(
    connect(port, "127.0.0.1"),
    sharesBuffer ? new SharedReadBuffer() : { attach: () => false },
  );
  const request = httpRequest({ path: "/stream", createConnection: () => answer });
  const response = new Promise<IncomingMessage>((resolve, reject) => {
    request.on("error", reject);
    request.on("response", (each) => {
      each.on("error", () => {});
      decide(answer, each);
      resolve(each);
    });
  });
  request.end();
  return { request, answer, response };
}

/** Sends a request, consumes the body directly, and resolves with the data and the reason why it ended. */
async function taken(sharesBuffer: boolean): Promise<{ data: string; reason: string }> {
  let data = "";
  let request: ClientRequest | null = null;
  const reason = await new Promise<string>((resolve, reject) => {
    const pending = ask(sharesBuffer, (answer) => {
      answer.takeBody({
        received: (piece) => {
          data += piece.toString();
          return true;
        },
        ended: resolve,
      });
    });
    request = pending.request;
    pending.response.catch(reject);
  });
  request!.destroy();
  return { data, reason };
}

const HEAD = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n";

for (const sharesBuffer of [true, false]) {
  const how = sharesBuffer ? "lent bytes" : "data events";

  test(`the consumer receives the exact body, however it is split: ${how}`, async () => {
    const bytes = Buffer.from(`${HEAD}5\r\nhello\r\n7\r\n, world\r\n0\r\n\r\n`);
    serve = (socket) => socket.write(bytes);
    assert.deepEqual(await taken(sharesBuffer), { data: "hello, world", reason: "EOF" });
    serve = async (socket) => {
      socket.setNoDelay(true);
      for (let at = 0; at < bytes.length; await turns(2)) socket.write(bytes.subarray(at, ++at));
    };
    assert.deepEqual(await taken(sharesBuffer), { data: "hello, world", reason: "EOF" });
  });

  test(`a truncated body and a malformed body are each reported: ${how}`, async () => {
    serve = (socket) => socket.end(`${HEAD}5\r\nhel`);
    assert.deepEqual(await taken(sharesBuffer), { data: "hel", reason: "unexpected EOF" });
    serve = (socket) => socket.write(`${HEAD}5\r\nhello\r\nworld\r\n`);
    const reason = "malformed chunked encoding";
    assert.deepEqual(await taken(sharesBuffer), { data: "hello", reason });
  });

  test(`a body left to node:http arrives complete, even if the connection closes right after it: ${how}`, async () => {
    const text = "refused: ".repeat(1000);
    for (const [head, isEnded] of [
      [`HTTP/1.1 412 Precondition Failed\r\nContent-Length: ${text.length}\r\n\r\n`, false],
      ["HTTP/1.1 410 Gone\r\nConnection: close\r\n\r\n", true],
    ] as const) {
      serve = (socket) => (isEnded ? socket.end(head + text) : socket.write(head + text));
      const { request, response } = ask(sharesBuffer, (answer) => answer.leaveBody());
      let body = "";
      for await (const piece of await response) body += String(piece);
      assert.equal(body, text);
      request.destroy();
    }
  });
}

test("a refused connection fails the request with the system error", async () => {
  const answer = new ResponseSocket(connect(1, "127.0.0.1"), new SharedReadBuffer());
  const request = httpRequest({ createConnection: () => answer });
  const error = await new Promise<NodeJS.ErrnoException>((resolve) => {
    request.on("error", resolve);
    request.end();
  });
  assert.equal(error.code, "ECONNREFUSED");
});

for (const sharesBuffer of [true, false]) {
  const how = sharesBuffer ? "lent bytes" : "data events";

  test(`an informational (1xx) response closes the connection immediately: ${how}`, async () => {
    for (const rest of ["", HEAD, "x".repeat(100_000)]) {
      serve = (socket) => socket.write(`HTTP/1.1 103 Early Hints\r\n\r\n${rest}`);
      const { response } = ask(sharesBuffer, () => assert.fail("there is no answer"));
      await assert.rejects(response, /not an HTTP response head/);
    }
  });

  test(`a connection reset in mid-body fails the request with the system's error code: ${how}`, async () => {
    const noteActivity: string[] = [];
    serve = async (socket) => {
      socket.write(`${HEAD}5\r\nhello\r\n`);
      await until("the body has begun", () => noteActivity.length > 0);
      socket.resetAndDestroy();
    };
    const { request, response } = ask(sharesBuffer, (answer) => {
      answer.takeBody({
        received: (piece) => noteActivity.push(piece.toString()) > 0,
        ended: (reason) => noteActivity.push(reason),
      });
    });
    const errors: string[] = [];
    request.on("error", (error: NodeJS.ErrnoException) => errors.push(error.code ?? error.message));
    await response;
    await new Promise((resolve) => request.on("close", resolve));
    assert.deepEqual([noteActivity, errors], [["hello"], ["ECONNRESET"]]);
  });
}

test("destroying the request closes the connection, and the consumer is not called again", async () => {
  let closed: () => void;
  const isClosed = new Promise<void>((resolve) => (closed = resolve));
  serve = (socket) => {
    socket.on("close", closed);
    socket.write(`${HEAD}1\r\na\r\n`);
  };
  const { request, response } = ask(true, (answer) => {
    answer.takeBody({ received: () => true, ended: () => assert.fail("told of an end") });
  });
  await response;
  request.destroy();
  await isClosed;
});
