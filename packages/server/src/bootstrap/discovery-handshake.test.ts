import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:https";
import { type AddressInfo, createServer as createTcpServer, type Server } from "node:net";
import { type TestContext, test } from "node:test";
import { connect, createServer as createTlsServer } from "node:tls";
import type { HostPort } from "@quorate/host/config/join-flags";
import { OBSERVER_MARK } from "@quorate/lifecycle/identity/compatibility";
import { ManualTime } from "@quorate/platform/testing";
import { Handshakes } from "./discovery-handshake.ts";
import { temporaryCertificate } from "./pre-join-listeners.ts";

const STATUS = { kind: "cluster", invitation: "q1-code" } as const;
const handshakes = await Handshakes.of("a secret of the tests alone", new ManualTime());

async function placeOf(t: TestContext, server: Server): Promise<HostPort> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => void server.close());
  return { host: "127.0.0.1", port: (server.address() as AddressInfo).port };
}

function member(t: TestContext, asked: () => void): Promise<HostPort> {
  const status = () => {
    asked();
    return STATUS;
  };
  return placeOf(t, createServer(temporaryCertificate(), handshakes.router(status)));
}

test("a caller that knows the secret receives the machine's status", async (t) => {
  assert.deepEqual(await handshakes.handshake(await member(t, () => {})), STATUS);
});

test("a wrong secret gets no join token, and the error names the secret as the cause", async (t) => {
  const other = await Handshakes.of("another secret of the tests", new ManualTime());
  await assert.rejects(other.handshake(await member(t, assert.fail)), /another --join-secret/);
});

test("a proxy that terminates TLS and forwards everything gets no join token", async (t) => {
  const place = await member(t, assert.fail);
  const proxy = createTlsServer(temporaryCertificate(), (near) => {
    const far = connect({ ...place, rejectUnauthorized: false });
    near
      .on("error", () => far.destroy())
      .pipe(far.on("error", () => near.destroy()))
      .pipe(near);
  });
  await assert.rejects(handshakes.handshake(await placeOf(t, proxy)), /another --join-secret/);
});

test("a response without the proof is rejected", async (t) => {
  const stranger = createServer(temporaryCertificate(), (_request, response) => response.end(JSON.stringify(STATUS)));
  await assert.rejects(handshakes.handshake(await placeOf(t, stranger)), /another --join-secret/);
});

test("an observer's first bytes tell a recovery that it is no member", async (t) => {
  const marks: boolean[] = [];
  const server = createTcpServer((socket) =>
    socket.once("data", (bytes: Buffer) => {
      marks.push(bytes.includes(OBSERVER_MARK));
      socket.destroy();
    }),
  );
  const place = await placeOf(t, server);
  const observer = await Handshakes.of("a secret of the tests alone", new ManualTime(), true);
  for (const each of [observer, handshakes]) await assert.rejects(each.handshake(place));
  assert.deepEqual(marks, [true, false]);
  assert.deepEqual(await observer.handshake(await member(t, () => {})), STATUS);
});
