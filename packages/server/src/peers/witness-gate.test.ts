import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { DIAL_INTERVAL_MS } from "@quorate/host/peers/limits";
import { PeerClient } from "@quorate/host/peers/peer-client";
import { ROUTES } from "@quorate/host/peers/routes";
import { ManualTime } from "@quorate/platform/testing";
import { encodeMessage, Message, MessageType } from "@quorate/raft";
import { noCredentials } from "../../../host/src/testing/certificates.ts";
import { freePort } from "../../../local-cluster/src/free-ports.ts";
import { CLUSTER_ID, ESTABLISHED, PeerNode } from "../testing/peer-node.ts";
import { encodeFrame } from "./message-frames.ts";
import { LOGGED_REJECTION } from "./witness-gate.ts";

const VOTE = new Message(MessageType.VoteResp, 1n, 2n);
const ETCD_HEADERS = {
  "x-server-from": "2",
  "x-server-version": "3.7.1",
  "x-etcd-cluster-id": CLUSTER_ID.toString(16),
};

async function withWitness(t: TestContext, id = 1n): Promise<PeerNode> {
  const requests = { versionBody: () => "the versions" };
  const node = await PeerNode.start({ id, port: await freePort(), requests, requiresWitnessSupport: true });
  t.after(() => node.dispose());
  return node;
}

async function withoutWitness(t: TestContext, id: bigint): Promise<PeerNode> {
  const node = await PeerNode.start({ id, port: await freePort() });
  t.after(() => node.dispose());
  return node;
}

const newClient = () => new PeerClient({ tls: noCredentials(), electionTimeoutMs: 60_000, timers: new ManualTime() });
const versionsFor = ({ http }: PeerClient, { url }: PeerNode) =>
  http.request([url], { method: "GET", path: "/version", timeoutMs: 60_000 }, ({ body }) => body.toString());

const rejectionCountOf = ({ lines }: PeerNode): number =>
  lines.filter(({ message }) => message === "rejected a peer without witness support").length;

test("peers with witness support connect", async (t) => {
  const [a, b] = [await withWitness(t), await withWitness(t, 2n)];
  a.meet(b);
  b.meet(a);
  await a.connected(b);
  assert.equal(rejectionCountOf(a), 0);
});

test("a member that has not learned of the witness yet connects, and nobody logs a rejection", async (t) => {
  const [a, b] = [await withWitness(t), await withoutWitness(t, 2n)];
  a.meet(b);
  b.meet(a);
  await b.time.passUntil("it dials again", () => b.logged(ESTABLISHED).length === 4, DIAL_INTERVAL_MS);
  await a.connected(b);
  assert.deepEqual(
    [...a.lines, ...b.lines].filter(({ message }) => /witness|incompatib/.test(message)),
    [],
  );
});

test("a client declares witness support after any response of a member that requires it", async (t) => {
  const [node, client] = [await withWitness(t), newClient()];
  await client.feedsObservers([node.url], 60_000);
  assert.deepEqual([await versionsFor(client, node), rejectionCountOf(node)], ["the versions", 0]);
});

test("a client repeats a first request that was rejected for not declaring witness support", async (t) => {
  assert.equal(await versionsFor(newClient(), await withWitness(t)), "the versions");
});

test("without a witness, neither a Raft stream's request nor its response has the features header", async (t) => {
  const node = await withoutWitness(t, 1n);
  const peer = createServer();
  t.after(() => peer.close().closeAllConnections());
  await once(peer.listen(0, "127.0.0.1"), "listening");
  node.transport.addPeer(2n, [`http://127.0.0.1:${(peer.address() as AddressInfo).port}`]);
  const [request] = await once(peer, "request");
  assert.equal(request.headers["x-quorate-features"], undefined);
  const response = await fetch(`${node.url}/raft/stream/message/2`, { headers: { ...ETCD_HEADERS, "x-raft-to": "1" } });
  await response.body!.cancel();
  assert.deepEqual([response.status, response.headers.has("x-quorate-features")], [200, false]);
});

test("a peer without witness support gets neither Raft routes nor data, and is logged once", async (t) => {
  const node = await withWitness(t);
  const names = ["message", "stream", "snapshot", "filesSnapshot", "database", "observe"] as const;
  for (let count = 0; count <= 2 * LOGGED_REJECTION; count++) {
    const name = names[count % names.length]!;
    const method = ROUTES[name].methods[0]!;
    const body = method === "POST" ? Buffer.from(encodeMessage(VOTE)) : null;
    const response = await fetch(node.url + ROUTES[name].path, { method, headers: ETCD_HEADERS, body });
    assert.equal(response.status, 412);
    assert.match(await response.text(), /incompatible version|has a witness/);
  }
  assert.equal(rejectionCountOf(node), 1);
});

test("a vote on the stream that such a peer serves does not reach Raft", async (t) => {
  const node = await withWitness(t);
  const peer = createServer((_request, response) => response.writeHead(200, ETCD_HEADERS).write(encodeFrame(VOTE)));
  t.after(() => peer.close().closeAllConnections());
  await once(peer.listen(0, "127.0.0.1"), "listening");
  node.transport.addPeer(2n, [`http://127.0.0.1:${(peer.address() as AddressInfo).port}`]);
  await node.time.passUntil("the peer is logged", () => rejectionCountOf(node) > 0, DIAL_INTERVAL_MS);
  assert.deepEqual(node.stepped, []);
});

test("/version gives etcd the reason, and other callers the versions", async (t) => {
  const node = await withWitness(t);
  const versionFor = async (agent: string): Promise<string> =>
    (await fetch(`${node.url}/version`, { headers: { "user-agent": agent } })).text();
  assert.match(await versionFor("Go-http-client/1.1"), /"etcdcluster":"the cluster has a witness/);
  assert.equal(await versionFor("curl/8.0"), "the versions");
});
