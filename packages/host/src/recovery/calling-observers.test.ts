import assert from "node:assert/strict";
import { createPublicKey } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { get } from "node:http";
import { get as getOverTls } from "node:https";
import { type AddressInfo, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { POSITION_HEADER } from "@quorate/lifecycle/disaster-recovery/unmerged-writes";
import { OBSERVER_MARK } from "@quorate/lifecycle/identity/compatibility";
import { Registry } from "@quorate/lifecycle/pki/registry";
import { parseUrl } from "@quorate/membership";
import type { Timers } from "@quorate/platform";
import { BuiltInCa } from "../pki/built-in-ca.ts";
import { MachineClock } from "../system/clock.ts";
import { callersAt } from "./calling-observers.ts";

const root = mkdtempSync(join(tmpdir(), "calling-observers-"));
after(() => rmSync(root, { recursive: true }));
const clock = new MachineClock();

function newCa(): BuiltInCa {
  const ca = new BuiltInCa(mkdtempSync(join(root, "authority-")));
  ca.create(clock);
  ca.renew("127.0.0.1", clock);
  return ca;
}

/** Resolves with the client URLs that a listener of cluster 7 has noted after one call. `issuer` null means no TLS. */
async function heard(
  ca: BuiltInCa,
  issuer: BuiltInCa | null,
  clusterId = "7",
  chains: unknown[] = [],
): Promise<string[]> {
  const probe = createServer().listen(0, "127.0.0.1");
  await once(probe, "listening");
  const { port } = probe.address() as AddressInfo;
  await once(probe.close(), "close");
  const url = parseUrl(`${issuer === null ? "http" : "https"}://127.0.0.1:${port}`);
  const file = (name: string): string => join(ca.directory, name);
  const tls = { caFile: file("authority.pem"), certFile: file("member.pem"), keyFile: file("member.key") };
  const due: (() => void)[] = [];
  const timers: Timers = { after: (_ms, fire) => ({ cancel() {}, at: due.push(fire) }), nextTurn: setImmediate };
  const callers = callersAt(url, { clusterId: 7n, tls, ca }, timers);
  await new Promise(setImmediate);
  const ids = { "user-agent": OBSERVER_MARK, "x-etcd-cluster-id": clusterId, "x-server-from": "9" };
  const headers = { ...ids, "x-peerurls": "https://observer:1", [POSITION_HEADER]: "5,2,8,8,1" };
  const cert = issuer?.certifyObserver(createPublicKey(ca.memberKey()), ["10.0.0.3"], clock);
  const secure = {
    cert,
    key: readFileSync(tls.keyFile),
    ca: ca.certificatePem,
    ALPNProtocols: ["http/1.1", OBSERVER_MARK],
  };
  await once(issuer === null ? get(url.text, { headers }) : getOverTls(url.text, { headers, ...secure }), "error");
  for (const fire of due) fire();
  chains.push(...((await callers).chains ?? []));
  return (await callers).observers.flatMap(({ clientUrls }) => clientUrls);
}

test("an observer that dials a stopped member is found, unless it is of another cluster or CA, or revoked", async () => {
  const ca = newCa();
  for (const issuer of [null, ca]) {
    assert.deepEqual(await heard(ca, issuer), ["https://observer:1"]);
    assert.deepEqual(await heard(ca, issuer, "8"), []);
  }
  assert.deepEqual(await heard(ca, newCa()), []);
  const revocation = { id: "1", kind: "address", value: "10.0.0.3", by: "", revokedAtMs: 0, cas: [] } as const;
  ca.registry.spool(Registry.EMPTY.with({ revocations: [revocation] }));
  assert.deepEqual(await heard(ca, ca), []);
});

test("an observer with a certificate of a CA that this member has missed is found, and its chain is noted", async () => {
  const [ca, rotated] = [newCa(), newCa()];
  rotated.adopt(ca.state());
  const [old, next] = [ca.issuingCa, ca.crypto.create(clock)];
  const chain = [ca.crypto.crossSign(next, old, ca.keyPem, clock), old.certificate];
  rotated.saveKey(next.fingerprint, next.key);
  rotated.install({ issuer: next, next: null, trusted: [], former: [old], chain });
  const chains: unknown[] = [];
  assert.deepEqual(await heard(ca, rotated, "7", chains), ["https://observer:1"]);
  assert.deepEqual(chains, [[next.fingerprint, old.fingerprint]]);
});
