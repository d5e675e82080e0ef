/**
 * Clients that send on one stream faster than a member can respond get backpressure, and receive every response in
 * order.
 */
import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import {
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
} from "@quorate/api/messages";
import type { ClientCall } from "@quorate/rpc";
import { Cluster, type ClusterMember } from "./harness/cluster.ts";
import { until } from "./harness/processes.ts";
import { Calls, send } from "./harness/rpc.ts";

const LEASE_COUNT = 7;
const IDS = Array.from({ length: 30_000 }, (_, i) => 1 + (i % LEASE_COUNT));
const TTL = 600;
const RENEWED = IDS.map((id) => `${id}:${TTL}`);

function renewalOf(json: string): string {
  const { result } = JSON.parse(json) as { result?: { ID: string; TTL: string } };
  return result === undefined ? json : `${result.ID}:${result.TTL}`;
}

/** Sends all renewals without waiting for an answer, and half-closes. */
function renewAll(calls: Calls): { call: ClientCall; heard: string[]; ended: Promise<Error | null> } {
  const heard: string[] = [];
  let call!: ClientCall;
  const ended = new Promise<Error | null>((resolve) => {
    const method = "etcdserverpb.Lease/LeaseKeepAlive";
    call = calls.stream(method, LeaseKeepAliveResponse, (each) => heard.push(`${each.ID}:${each.TTL}`), resolve);
  });
  for (const id of IDS) send(call, LeaseKeepAliveRequest, { ID: BigInt(id) });
  call.halfClose();
  return { call, heard, ended };
}

describe("30,000 lease renewals on one stream", () => {
  let cluster: Cluster;
  let observer: ClusterMember;

  before(async () => {
    cluster = await Cluster.make({ size: 2, flags: ["--election-timeout=2000"] });
    await Promise.all(cluster.members.map((member) => member.start()));
    await cluster.untilHealthy();
    observer = await cluster.observe();
    await observer.untilHealthy();
    for (let id = 1; id <= LEASE_COUNT; id++) {
      const request = { ID: BigInt(id), TTL };
      await observer.calls.unary("etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, LeaseGrantResponse, request);
    }
  });

  after(() => cluster.dispose());

  for (const role of ["leader", "follower", "observer"] as const) {
    it(`are answered by the ${role}, also if the client does not read at first`, async (t) => {
      const member = role === "observer" ? observer : await cluster[role]();
      const { hostname, port } = new URL(member.clientUrl);
      const calls = new Calls(Number(port), hostname, { streamWindowBytes: 65_535 });
      t.after(() => calls.close());
      const slow = renewAll(calls);
      slow.call.pause();
      const fast = renewAll(calls);
      assert.equal(await fast.ended, null);
      assert.deepEqual(fast.heard, RENEWED);
      assert.ok(slow.heard.length < IDS.length);
      slow.call.resume();
      assert.equal(await slow.ended, null);
      assert.deepEqual(slow.heard, RENEWED);
    });
  }

  it("are answered by a follower's JSON API", async () => {
    const body = IDS.map((ID) => JSON.stringify({ ID })).join("\n");
    const answer = await fetch(`${(await cluster.follower()).clientUrl}/v3/lease/keepalive`, { method: "POST", body });
    assert.deepEqual((await answer.text()).trimEnd().split("\n").map(renewalOf), RENEWED);
  });

  it("are answered by a follower over a WebSocket", async () => {
    const socket = new WebSocket(`${(await cluster.follower()).clientUrl.replace("http", "ws")}/v3/lease/keepalive`);
    const heard: string[] = [];
    socket.onmessage = ({ data }) => heard.push(renewalOf(data as string));
    socket.onopen = () => {
      for (const ID of IDS) socket.send(JSON.stringify({ ID }));
    };
    await until("all are answered", () => heard.length === IDS.length || socket.readyState === WebSocket.CLOSED);
    socket.close();
    assert.deepEqual(heard, RENEWED);
  });
});
