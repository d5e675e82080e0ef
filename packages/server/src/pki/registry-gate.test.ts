import assert from "node:assert/strict";
import { createPublicKey, X509Certificate } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { PassThrough } from "node:stream";
import { after, type TestContext, test } from "node:test";
import { type ConnectionOptions, connect, type TLSSocket } from "node:tls";
import { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import { MachineClock } from "@quorate/host/system/clock";
import type { GateWait } from "@quorate/host/tls/certificate-gate";
import { Credentials } from "@quorate/host/tls/credentials";
import { silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { ManualTime, until } from "@quorate/platform/testing";
import { tlsConfigFrom } from "../../../host/src/testing/certificates.ts";
import { TlsAcceptor } from "../tls/acceptor.ts";
import { RegistryGate } from "./registry-gate.ts";

const clock = new MachineClock();
const ca = new BuiltInCa(mkdtempSync(join(tmpdir(), "gate-")));
after(() => rmSync(ca.directory, { recursive: true }));
ca.create(clock);
ca.renew("127.0.0.1", clock);
const pathOf = (name: string): string => join(ca.directory, name);
const appPem = ca.identify("app", 3_600_000, clock);
const APP = { key: appPem, cert: appPem };
const MEMBER = { key: readFileSync(pathOf("member.key")), cert: readFileSync(pathOf("member.pem")) };
const OBSERVER = { ...MEMBER, cert: ca.certifyObserver(createPublicKey(ca.memberKey()), ["10.0.0.9"], clock) };

/** Opens a port that says "admitted" or the reason for a rejection. The result's fields control its gate. */
async function openPort(t: TestContext, gateWait: GateWait) {
  const state = { isRevoked: false, isSynced: true };
  const timers = new ManualPlatform();
  const gate = new RegistryGate({
    verdict: ({ kind, ca: issuer }) => (state.isRevoked && kind === "client" ? `revoked at ${issuer}` : null),
    unsynced: () => (state.isSynced ? null : { why: "not synced", isLasting: false }),
    admitted: () => {},
    formerCas: () => [],
    timers,
    log: silentLog,
  });
  const files = { cert: "member.pem", key: "member.key", "trusted-ca": "authority.pem" };
  const flags = Object.entries(files).map(([flag, name]) => `--${flag}-file=${pathOf(name)}`);
  const acceptor = new TlsAcceptor(new Credentials(tlsConfigFrom("client", ...flags), clock, silentLog, gate), {
    ...{ endpoint: "peer", protocols: [], handshakeMs: 60_000, clock, timers: new ManualTime(), log: silentLog },
    gateWait,
    explainRejection: (secure, error) => secure.end(error),
  });
  const server = createServer((socket) => {
    acceptor.accept(
      socket.on("error", () => {}),
      (secure) => secure.resume().write("admitted"),
      { maySpeakHttp1: true },
    );
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  t.after(() => void server.close());
  const dial = (options: ConnectionOptions) => {
    const { port } = server.address() as AddressInfo;
    const socket = connect({ host: "127.0.0.1", port, ca: ca.certificatePem, ...options }).on("error", () => {});
    t.after(() => void socket.destroy());
    const next = <T>(event: string): Promise<T> => new Promise((resolve) => socket.once(event, resolve));
    const isResumed = next("secureConnect").then(() => socket.isSessionReused());
    return { said: next("data").then(String), session: next<Buffer>("session"), closed: next("close"), isResumed };
  };
  return { state, gate, timers, dial };
}

test("a revocation closes open connections, spares the others, and applies to a resumed session", async (t) => {
  const { state, gate, dial } = await openPort(t, "all");
  const [app, member] = [dial(APP), dial(MEMBER)];
  assert.deepEqual(await Promise.all([app.said, member.said]), ["admitted", "admitted"]);
  const session = await app.session;
  state.isRevoked = true;
  gate.recheck();
  await app.closed;
  assert.deepEqual(
    [...gate.connections.values()].map(({ kind }) => kind),
    ["member"],
  );
  const resumed = dial({ ...APP, session });
  assert.deepEqual(
    [await resumed.isResumed, await resumed.said],
    [true, `revoked at ${ca.fingerprint.toString("hex")}`],
  );
});

test("before the registry is synced, connections wait and then get the verdict of the synced registry", async (t) => {
  const { state, gate, timers, dial } = await openPort(t, "all");
  state.isSynced = false;
  const [app, member] = [dial(APP), dial(MEMBER)];
  await until("both wait", () => timers.timerCount === 2);
  Object.assign(state, { isSynced: true, isRevoked: true });
  gate.recheck();
  assert.match(await app.said, /^revoked/);
  assert.deepEqual([await member.said, timers.timerCount], ["admitted", 0]);
});

test("on the peer port members never wait, and an observer is rejected if syncing takes too long", async (t) => {
  const { state, timers, dial } = await openPort(t, "all but members");
  state.isSynced = false;
  assert.equal(await dial(MEMBER).said, "admitted");
  const observer = dial(OBSERVER);
  await until("the observer waits", () => timers.timerCount === 1);
  timers.pass(10_000);
  assert.equal(await observer.said, "this member cannot check certificates for revocation: not synced");
});

test("all chunks that a waiting observer has sent are seen, and stay unread", async (t) => {
  const { state, gate } = await openPort(t, "all");
  state.isSynced = false;
  const socket = new PassThrough();
  for (const chunk of ["GET / HTTP/1.1\r\n", "Host: a\r\n\r\n"]) socket.write(chunk);

  const leaf = new X509Certificate(OBSERVER.cert);
  gate.checkAccepted(socket as unknown as TLSSocket, leaf, ca.fingerprint.toString("hex"), "all", () => {});
  await until("the head is seen", () => gate.waitingHeads.size === 1);

  const head = "GET / HTTP/1.1\r\nHost: a\r\n\r\n";
  assert.deepEqual([...gate.waitingHeads.values()], [head]);
  assert.equal(socket.readableLength, head.length);
});
