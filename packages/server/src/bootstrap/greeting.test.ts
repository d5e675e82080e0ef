import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:https";
import type { AddressInfo, Server } from "node:net";
import { type TestContext, test } from "node:test";
import { connect, createServer as createTlsServer } from "node:tls";
import type { Place } from "../config/gathering.ts";
import { MachineTimers } from "../world/clock.ts";
import { Greetings } from "./greeting.ts";
import { passingCertificate } from "./waiting-room.ts";

const STANDING = { kind: "cluster", invitation: "q1-code" } as const;
const greetings = await Greetings.of("a secret of the tests alone", new MachineTimers());

async function placeOf(t: TestContext, server: Server): Promise<Place> {
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => void server.close());
  return { host: "127.0.0.1", port: (server.address() as AddressInfo).port };
}

function member(t: TestContext, asked: () => void): Promise<Place> {
  const standing = () => {
    asked();
    return STANDING;
  };
  return placeOf(
    t,
    createServer(passingCertificate(), (request, response) => greetings.answer(request, response, standing)),
  );
}

test("who knows the secret is told how a machine stands", async (t) => {
  assert.deepEqual(await greetings.ask(await member(t, () => {})), STANDING);
});

test("another secret gets no invitation, and is named as the cause", async (t) => {
  const other = await Greetings.of("another secret of the tests", new MachineTimers());
  await assert.rejects(other.ask(await member(t, assert.fail)), /another --join-secret/);
});

test("a proxy that ends TLS and passes everything on gets no invitation", async (t) => {
  const place = await member(t, assert.fail);
  const proxy = createTlsServer(passingCertificate(), (near) => {
    const far = connect({ ...place, rejectUnauthorized: false });
    near
      .on("error", () => far.destroy())
      .pipe(far.on("error", () => near.destroy()))
      .pipe(near);
  });
  await assert.rejects(greetings.ask(await placeOf(t, proxy)), /another --join-secret/);
});

test("an answer without the proof is not believed", async (t) => {
  const stranger = createServer(passingCertificate(), (_request, response) => response.end(JSON.stringify(STANDING)));
  await assert.rejects(greetings.ask(await placeOf(t, stranger)), /another --join-secret/);
});
