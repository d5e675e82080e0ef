import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { encodeMessage, Message, MessageType } from "@quorate/raft";
import { freePort } from "../../../local-cluster/src/free-ports.ts";
import { CLUSTER_ID, PeerNode } from "../testing/peer-node.ts";
import { encodeFrame } from "./message-frames.ts";
import { ROUTES } from "./routes.ts";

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

const rejectionCountOf = ({ lines }: PeerNode): number =>
  lines.filter(({ message }) => message === "rejected a peer without witness support").length;

test("peers with witness support connect", async (t) => {
  const [a, b] = [await withWitness(t), await withWitness(t, 2n)];
  a.meet(b);
  b.meet(a);
  await a.connected(b);
  assert.equal(rejectionCountOf(a), 0);
});

test("a peer without witness support gets neither Raft routes nor data, and is logged once", async (t) => {
  const node = await withWitness(t);
  for (const name of ["message", "stream", "snapshot", "filesSnapshot", "database", "observe"] as const) {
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
  // A second dial shows that the node has finished with the first response.
  for (let dialCount = 0; dialCount < 2; ) {
    const [request] = await once(peer, "request");
    if (request.url.startsWith("/raft/stream/message/")) dialCount++;
  }
  assert.deepEqual([node.stepped, rejectionCountOf(node)], [[], 1]);
});

test("/version gives etcd the reason, and other callers the versions", async (t) => {
  const node = await withWitness(t);
  const versionFor = async (agent: string): Promise<string> =>
    (await fetch(`${node.url}/version`, { headers: { "user-agent": agent } })).text();
  assert.match(await versionFor("Go-http-client/1.1"), /"etcdcluster":"the cluster has a witness/);
  assert.equal(await versionFor("curl/8.0"), "the versions");
});
