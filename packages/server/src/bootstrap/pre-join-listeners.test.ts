import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { type AddressInfo, connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { configOf } from "@quorate/host/config/config";
import { PeerClient } from "@quorate/host/peers/peer-client";
import { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import { MachineClock } from "@quorate/host/system/clock";
import { Credentials } from "@quorate/host/tls/credentials";
import { silentLog } from "@quorate/platform";
import { ManualTime } from "@quorate/platform/testing";
import { PreJoinListeners } from "./pre-join-listeners.ts";

test("a machine that is waiting to join detects a dialing member, although the member rejects its certificate", async (t) => {
  const [clock, timers] = [new MachineClock(), new ManualTime()];
  const directory = mkdtempSync(join(tmpdir(), "waiting-room-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const free = createServer().listen(0, "127.0.0.1");
  await once(free, "listening");
  const url = `https://127.0.0.1:${(free.address() as AddressInfo).port}`;
  free.close();
  const settings = { address: "127.0.0.1", "data-dir": directory, "listen-peer-urls": url };
  const config = configOf(new Map(Object.entries(settings)), false);
  const builtInCa = new BuiltInCa(config.builtInCa!.directory);
  mkdirSync(builtInCa.directory);
  builtInCa.create(clock);
  builtInCa.renew("127.0.0.1", clock);
  const listeners = new PreJoinListeners();
  t.after(() => listeners.close());
  const callers: string[] = [];
  const handshake = (): never => assert.fail("a member says nothing to a stranger");
  await listeners.open(config, handshake, (from) => callers.push(from));

  const caller = (): string | undefined => callers.at(-1);
  await once(connect(config.listenPeerUrls[0]!.port, "127.0.0.1").end().resume(), "close");
  assert.equal(caller(), undefined, "a probe that only connects is no member");

  const client = new PeerClient({
    tls: new Credentials(config.peerTls, clock, silentLog),
    electionTimeoutMs: 1000,
    timers,
  });
  for (let call = 0; call < 50 && caller() === undefined; call++) {
    assert.equal((await client.members([url], 5000)).kind, "unreachable");
  }
  assert.equal(caller(), "127.0.0.1");
});
