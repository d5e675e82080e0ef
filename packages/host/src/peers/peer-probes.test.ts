import assert from "node:assert/strict";
import { createServer, type Server, type Socket } from "node:net";
import { afterEach, test } from "node:test";
import { Callers, findSurvivors } from "@quorate/lifecycle/disaster-recovery/surviving-members";
import { parseUrl } from "@quorate/membership";
import { silentLog } from "@quorate/platform";
import { ManualTime, turns } from "@quorate/platform/testing";
import { ConnectionLimiter } from "../../../server/src/http/connection-limiter.ts";
import { Listener } from "../../../server/src/http/listener.ts";
import type { MembersOutcome } from "./peer-client.ts";
import { peerProbesOf } from "./peer-probes.ts";

const CLUSTER = 7n;
const UNREACHABLE: MembersOutcome = { kind: "unreachable", message: "request timed out" };

const servers: Server[] = [];
afterEach(() => {
  for (const server of servers.splice(0)) server.close();
});

const timers = new ManualTime();

/** Resolves with the URL of a port that accepts connections and never responds. */
function silentPort(onConnection: (socket: Socket) => void = () => {}): Promise<string> {
  const server = createServer((socket) => onConnection(socket.on("error", () => {})));
  servers.push(server);
  return new Promise((resolve) => {
    server.listen(0, "127.0.0.1", () => resolve(`http://127.0.0.1:${(server.address() as { port: number }).port}`));
  });
}

async function found(
  url: string,
  answer: MembersOutcome,
  options: { ownUrls?: string[]; revision?: number; callers?: Callers } = {},
) {
  const client = {
    members: async () => answer,
    report: async () =>
      options.revision === undefined ? UNREACHABLE : { kind: "reported", report: { revision: options.revision } },
  };
  const member = { id: 2n, name: "b", peerUrls: [url], clientUrls: [], isLearner: false };
  const { ownUrls = [], callers = { members: [] } } = options;
  const around = { probes: peerProbesOf(client as never, timers), timers, ownUrls, callers, rounds: 1 };
  const survivors = await findSurvivors([member], CLUSTER, around);
  return survivors.map(({ url, revision }) => ({ url, revision }));
}

// covers: MB-19
test("a responding member of the cluster is found, with its revision if it reports one", async () => {
  const url = await silentPort();
  const answer: MembersOutcome = { kind: "answered", clusterId: CLUSTER, members: [] };
  assert.deepEqual(await found(url, answer, { revision: 9 }), [{ url, revision: 9 }]);
  assert.deepEqual(await found(url, answer), [{ url, revision: null }]);
});

test("a port that accepts connections but does not respond counts as a survivor: the member may hang, or reject our certificate", async () => {
  let connectionCount = 0;
  // The first connection only checks that the port is open. The second waits for it to hang up.
  const url = await silentPort(() => ++connectionCount === 2 && timers.pass(1000));
  assert.deepEqual(await found(url, UNREACHABLE), [{ url, revision: null }]);
});

test("a member is found although this process is paused while it connects", async () => {
  const url = await silentPort();
  // Node's timers, too, run after this phase of the event loop, and before sockets are read again.
  await turns(1);
  const survivors = found(url, { kind: "answered", clusterId: CLUSTER, members: [] });
  await new Promise(process.nextTick);
  assert.equal(timers.timerCount, 1);
  timers.pass(2000);
  assert.deepEqual(await survivors, [{ url, revision: null }]);
});

test("a proxy that accepts connections and closes them, because its backend is down, does not count as a member", async () => {
  for (const close of ["end", "resetAndDestroy"] as const) {
    const url = await silentPort((socket) => void turns().then(() => socket[close]()));
    assert.deepEqual(await found(url, { kind: "unreachable", message: "socket hang up" }), []);
  }
});

test("a member whose peer port has no free connection slot is found, whether it rejects or evicts the probe", async (t) => {
  for (const seeds of [0, 1]) {
    const door = new ConnectionLimiter({
      endpoint: "peer",
      slots: seeds,
      overflowSlots: 0,
      clock: timers,
      log: silentLog,
      advice: {},
      graceMs: 0,
    });
    const listener = new Listener([parseUrl("http://127.0.0.1:0")], null, silentLog, { limiter: door });
    await listener.listen();
    listener.open({ raw: () => {}, isMember: () => false });
    t.after(() => listener.stop());
    const url = `http://127.0.0.1:${listener.port}`;
    let isOver = false;
    const survivors = found(url, { kind: "unreachable", message: "socket hang up" }).finally(() => {
      isOver = true;
    });
    for (await turns(); !isOver; await turns()) door.admit({ destroy: () => {} });
    assert.deepEqual(await survivors, [{ url, revision: null }]);
  }
});

// covers: MB-19
test("a member that joined while this one was down is found at its advertised URL", async () => {
  const lost = await silentPort();
  servers.pop()!.close();
  const url = await silentPort();
  const callers = new Callers({ clusterId: CLUSTER, isRemoved: (id) => id === 4n });
  const call = (from: string, cluster = "7", urls = url): void =>
    callers.heard({ "x-server-from": from, "x-etcd-cluster-id": cluster, "x-peerurls": urls });
  const answer: MembersOutcome = { kind: "answered", clusterId: CLUSTER, members: [] };
  callers.heard({});
  call("3", "8");
  call("3", "7", "nonsense");
  call("4");
  assert.deepEqual(await found(lost, answer, { callers }), []);
  call("3");
  assert.deepEqual(await found(lost, answer, { callers, revision: 9 }), [{ url, revision: 9 }]);
});

test("an address that is unused, or used by something else, has no survivor", async () => {
  const url = await silentPort();
  assert.deepEqual(await found(url, { kind: "answered", clusterId: 8n, members: [] }), []);
  assert.deepEqual(await found(url, { ...UNREACHABLE, isOtherService: true }), []);
  assert.deepEqual(await found(url, UNREACHABLE, { ownUrls: [url] }), []);
  for (const server of servers.splice(0)) await new Promise((resolve) => server.close(resolve));
  assert.deepEqual(await found(url, UNREACHABLE), []);
});
