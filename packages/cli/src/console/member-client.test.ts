import assert from "node:assert/strict";
import { Duplex } from "node:stream";
import { test } from "node:test";
import type { TLSSocket } from "node:tls";
import { UNFIT_REFUSAL } from "@quorate/api";
import { MemberClient } from "./member-client.ts";

test("an unfit member's refusal is recognized if it is buffered in two chunks", async () => {
  // A real socket would deliver the chunks as one, or in separate turns.
  const written = Promise.withResolvers<void>();
  const socket = new Duplex({
    read() {},
    write(_bytes, _encoding, done) {
      written.resolve();
      done();
    },
  });
  const client = new MemberClient({ host: "a", port: 1, isTls: true }, { connect: () => socket as TLSSocket });
  const request = { method: "POST", target: "/v3/kv/put", headers: {}, body: Buffer.alloc(0) };
  const sent = client.send(request, new AbortController().signal);
  await written.promise;

  const body = JSON.stringify({ code: 14, message: UNFIT_REFUSAL });
  const head = `HTTP/1.1 503 Service Unavailable\r\nConnection: close\r\nContent-Length: ${body.length}\r\n\r\n`;
  socket.emit("data", Buffer.from(head + body.slice(0, 30)));
  socket.emit("data", Buffer.from(body.slice(30)));

  await assert.rejects(sent, { isUnfit: true, mayBeExecuted: false });
});
