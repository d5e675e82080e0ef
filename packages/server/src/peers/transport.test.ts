import assert from "node:assert/strict";
import { subscribe, unsubscribe } from "node:diagnostics_channel";
import { once } from "node:events";
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { createServer as createHttpServer } from "node:http";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { join } from "node:path";
import { after, type TestContext, test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { DIAL_INTERVAL_MS, STREAM_BACKLOG_BYTES, STREAM_QUEUE_BYTES } from "@quorate/host/peers/limits";
import { FILES_FORMAT, ROUTES } from "@quorate/host/peers/routes";
import { turns } from "@quorate/platform/testing";
import {
  Entry,
  EntryType,
  type Index,
  LocalMessageFromPeer,
  Message,
  MessageType,
  messageTypeName,
  type Term,
} from "@quorate/raft";
import { freePort } from "../../../local-cluster/src/free-ports.ts";
import { ESTABLISHED, type LogLine, PeerNode, type PeerNodeOptions } from "../testing/peer-node.ts";
import { encodeFrame, MessageEncoder } from "./message-frames.ts";

const LOST = "lost TCP streaming connection with remote peer";
const INACTIVE = "peer became inactive (message send to peer failed)";

const nodes: PeerNode[] = [];
after(() => {
  for (const node of nodes) node.dispose();
});

async function start(options: Partial<PeerNodeOptions> & { id: bigint }): Promise<PeerNode> {
  const node = await PeerNode.start({ port: await freePort(), ...options });
  nodes.push(node);
  return node;
}

/** Starts two connected transports. */
async function pair(): Promise<[PeerNode, PeerNode]> {
  const a = await start({ id: 1n });
  const b = await start({ id: 2n });
  a.meet(b);
  b.meet(a);
  await a.connected(b);
  return [a, b];
}

function heartbeat(from: bigint, to: bigint, commit = 1): Message {
  const message = new Message(MessageType.Heartbeat, to, from);
  message.term = 1 as Term;
  message.commit = commit as Index;
  return message;
}

function append(from: bigint, to: bigint, index: number, entries: readonly Entry[]): Message {
  const message = new Message(MessageType.App, to, from);
  message.term = 1 as Term;
  message.logTerm = 1 as Term;
  message.index = index as Index;
  message.entries = entries;
  return message;
}

function entry(index: number, data: Uint8Array): Entry {
  return new Entry(EntryType.Normal, 1 as Term, index as Index, data);
}

// covers: LI-10
test("messages of one event-loop turn arrive in order, with appends and other messages on separate streams", async () => {
  const [a, b] = await pair();
  const entries = [entry(1, Buffer.from("x")), entry(2, Buffer.alloc(200_000, "y"))];
  a.send(heartbeat(1n, 2n, 7), append(1n, 2n, 0, entries), append(1n, 2n, 2, []), heartbeat(1n, 2n, 8));
  await b.until("four messages", () => b.stepped.length === 4);
  const appends = b.stepped.filter((each) => each.type === MessageType.App);
  const others = b.stepped.filter((each) => each.type === MessageType.Heartbeat);
  assert.deepEqual(
    appends.map((each) => [each.index as number, each.entries.length]),
    [
      [0, 2],
      [2, 0],
    ],
  );
  assert.deepEqual(Buffer.from(appends[0]!.entries[1]!.data), Buffer.alloc(200_000, "y"));
  assert.deepEqual(
    others.map((each) => each.commit as number),
    [7, 8],
  );
  assert.ok(a.transport.activeSinceMs(2n) !== null);
  assert.equal(a.transport.activeSinceMs(3n), null);
});

test("a restarted member is redialed, and messages flow both ways", async () => {
  const a = await start({ id: 1n });
  const port = await freePort();
  const first = await start({ id: 2n, port });
  a.meet(first);
  first.meet(a);
  await a.connected(first);
  first.dispose();
  await a.until("the loss is noticed", () => a.unreachable.includes(2n) && a.transport.activeSinceMs(2n) === null);
  assert.equal(a.logged(INACTIVE).length, 1);
  await a.until("all four streams are gone", () => a.logged(LOST).length === 4);
  a.lines.length = 0;
  const second = await start({ id: 2n, port });
  second.meet(a);
  a.time.pass(DIAL_INTERVAL_MS);
  await a.connected(second);
  a.send(heartbeat(1n, 2n));
  second.send(heartbeat(2n, 1n));
  await second.until("a message there", () => second.stepped.length === 1);
  await a.until("a message here", () => a.stepped.length === 1);
});

test("adding a known peer again keeps its streams, except those to a URL that was removed", async () => {
  const [a, b] = await pair();
  const activeSinceMs = b.transport.activeSinceMs(1n);
  const lost = (): number => [...b.logged(LOST)].filter((each) => each.fields["remote-peer-id"] === "1").length;
  /** Once this message has arrived, b has also noticed any stream that a closed before sending it. */
  const noteActivity = async (): Promise<void> => {
    const before = b.stepped.length;
    a.send(heartbeat(1n, 2n));
    await b.until("a message", () => b.stepped.length > before);
    await turns();
  };
  a.transport.addPeer(2n, [b.url]);
  await noteActivity();
  a.transport.addPeer(2n, ["http://127.0.0.1:1", b.url]);
  await noteActivity();
  assert.equal(lost(), 0);
  assert.equal(b.transport.activeSinceMs(1n), activeSinceMs);
  a.transport.addPeer(2n, ["http://127.0.0.1:1"]);
  await b.until("both streams are given up", () => lost() === 2);
});

test("without streams, messages are sent as individual requests", async () => {
  const a = await start({ id: 1n });
  const b = await start({ id: 2n });
  // b rejects the stream dials, because it does not know a.
  a.transport.addRemote(2n, [b.url]);
  for (let i = 0; i < 20; i++) a.send(heartbeat(1n, 2n, i));
  await b.until("twenty messages", () => b.stepped.length === 20);
  // b has learned a's URLs from the request headers, so it can reply.
  b.send(heartbeat(2n, 1n));
  await a.until("an answer", () => a.stepped.length === 1);
  assert.deepEqual(a.unreachable, []);
});

test("a message to an unknown peer, or to a full queue, is dropped without affecting other messages", async () => {
  const a = await start({ id: 1n });
  a.send(heartbeat(1n, 9n));
  const silent = createHttpServer(() => {});
  silent.listen(0, "127.0.0.1");
  await once(silent, "listening");
  a.transport.addRemote(3n, [`http://127.0.0.1:${(silent.address() as AddressInfo).port}`]);
  for (let i = 0; i < 4 + 64 + 1; i++) a.send(heartbeat(1n, 3n));
  assert.deepEqual(a.unreachable, [], "the owner is never told while it sends");
  await a.until("one is dropped", () => a.unreachable.length > 0);
  assert.equal(a.logged("dropped internal Raft message since sending buffer is full").length, 1);
  silent.close();
});

// covers: RA-14 (etcd#17078)
test("a sender outside the member list may send only leader and candidate messages", async () => {
  const [, b] = await pair();
  const decoded = (type: MessageType): string => b.transport.received(new Message(type, 2n, 0xabcn), null);
  for (const type of [MessageType.App, MessageType.Heartbeat, MessageType.Vote, MessageType.PreVote]) {
    assert.equal(decoded(type), "stepped", messageTypeName(type));
  }
  for (const type of [MessageType.Prop, MessageType.TimeoutNow, MessageType.AppResp, MessageType.ReadIndex]) {
    assert.equal(decoded(type), "refused", messageTypeName(type));
  }
  assert.equal(b.stepped.length, 4);
  assert.equal(b.logged("failed to process Raft message")[0]!.fields.error, "the sender is no member of this cluster");
});

// covers: RA-14, MB-06
test("a message for another member, from a removed member, or with a forged sender is dropped and logged", async () => {
  const [a, b] = await pair();
  const misled = heartbeat(1n, 2n);
  misled.to = 7n;
  b.transport.received(misled, 1n);
  a.send(heartbeat(3n, 2n), new Message(MessageType.Hup, 2n, 1n), heartbeat(2n, 2n), heartbeat(1n, 2n, 5));
  await b.until("the good one", () => b.stepped.length === 1);
  assert.equal(b.stepped[0]!.commit, 5);
  assert.equal(b.logged("rejected Raft message to mismatch member").length, 1);
  assert.deepEqual(
    b.logged("failed to process Raft message").map((each) => each.fields.error),
    [
      "the message names another sender than sent it",
      "the message is of a type that does not cross the network",
      "the message names us as its sender",
    ],
  );
  b.removed.add(1n);
  // A removed member may keep sending forever, so the rejection is logged only once.
  for (let i = 0; i < 3; i++) assert.equal(b.transport.received(heartbeat(1n, 2n), 1n), "removed sender");
  assert.equal(b.logged("rejected Raft message from removed member").length, 1);
  b.removed.clear();
  b.refusal = new LocalMessageFromPeer();
  a.send(heartbeat(1n, 2n));
  await b.until("raft's refusal", () => b.logged("failed to process Raft message").length === 4);
  b.refusal = null;
  a.send(heartbeat(1n, 2n));
  await b.until("the stream has survived it all", () => b.stepped.length === 2);
});

test("a removed member learns of its removal when it dials, and only then", async () => {
  const a = await start({ id: 1n });
  const b = await start({ id: 2n });
  b.meet(a);
  await a.until("a 404", () => a.logged("failed to find remote peer in cluster").length > 0);
  assert.equal(b.removals, 0);
  a.removed.add(2n);
  await b.time.passUntil("the removal", () => b.removals > 0, DIAL_INTERVAL_MS);
  assert.equal(b.removals, 1);
  assert.ok(a.logged("rejected stream from remote peer because it was removed").length > 0);
});

// covers: MB-08
for (const [what, options, stream] of [
  ["another cluster", { clusterId: 5n }, "request sent was ignored by remote peer due to cluster ID mismatch"],
  [
    "an incompatible version",
    { serverVersion: "2.9.0" },
    "request sent was ignored by remote peer due to server version incompatibility",
  ],
] as const) {
  test(`a member of ${what} is rejected, and logs the rejection`, async () => {
    const a = await start({ id: 1n });
    const b = await start({ id: 2n, ...options });
    a.meet(b);
    b.meet(a);
    await b.until("a refusal", () => b.logged(stream).length > 0);
    assert.equal(a.transport.activeSinceMs(2n), null);
    assert.equal(b.removals, 0);
  });
}

test("a peer that keeps rejecting the dials is dialed less and less often", async () => {
  const a = await start({ id: 1n });
  const b = await start({ id: 2n, clusterId: 5n });
  a.meet(b);
  b.meet(a);
  const count = (): number => b.logged("request sent was ignored by remote peer due to cluster ID mismatch").length;
  const tookMs = await b.time.passUntil("each stream is rejected six times", () => count() >= 12, 10);
  assert.ok(tookMs >= 100 + 200 + 400 + 800 + 1000, `${tookMs} ms`);
});

test("a peer that has long been absent is dialed within one interval of listening again", async (t) => {
  const a = await start({ id: 1n });
  const port = await freePort();
  const absent = await start({ id: 2n, port });
  absent.dispose();
  a.meet(absent);
  const untilMs = a.time.nowMs + 5250;
  await a.time.passUntil("some seconds have passed", () => a.time.nowMs >= untilMs, 50);
  let isDialed = false;
  const listener = createServer((socket) => {
    isDialed = true;
    socket.destroy();
  });
  t.after(() => listener.close());
  await new Promise<void>((listening) => listener.listen(port, "127.0.0.1", listening));
  a.time.pass(DIAL_INTERVAL_MS);
  await a.until("a dial", () => isDialed);
});

test("a peer that sends a malformed stream is disconnected, and other peers are not", async () => {
  const [a, b] = await pair();
  // A fake peer that responds to our dial with a malformed frame.
  const fake = createServer((socket) => {
    socket.on("error", () => {});
    socket.write(
      "HTTP/1.1 200 OK\r\nX-Server-Version: 3.7.1\r\nTransfer-Encoding: chunked\r\n\r\n9\r\n\xff".concat(
        "\xff".repeat(8),
        "\r\n",
      ),
      "latin1",
    );
  });
  fake.listen(0, "127.0.0.1");
  await once(fake, "listening");
  b.meet({ id: 3n, url: `http://127.0.0.1:${(fake.address() as AddressInfo).port}` });
  const lost = (): unknown[] => b.logged(LOST).map((each) => each.fields.error);
  await b.until("both streams are cut", () => lost().length >= 2);
  b.transport.removePeer(3n);
  fake.close();
  assert.ok(lost().includes("rafthttp: error limit exceeded"));
  assert.ok(lost().includes("failed to parse type 255 in msgappv2 stream"));
  a.send(heartbeat(1n, 2n));
  await b.until("a message from the healthy one", () => b.stepped.length === 1);
});

/** Dials the message stream of `node` as member 2 and reads nothing. */
async function nonReadingDialer(node: PeerNode, kind: "message" | "msgapp"): Promise<Socket> {
  const socket = connect(Number(new URL(node.url).port), "127.0.0.1");
  socket.on("error", () => {});
  socket.write(
    `GET /raft/stream/${kind}/2 HTTP/1.1\r\nHost: x\r\nX-Server-Version: 3.7.1\r\nX-Min-Cluster-Version: 3.0.0\r\n` +
      `X-Etcd-Cluster-ID: 346a7a4867ccef9e\r\nX-Raft-To: ${node.id.toString(16)}\r\n\r\n`,
  );
  await node.until("attached", () => node.logged(ESTABLISHED).length > 0);
  socket.pause();
  return socket;
}

test("a peer that does not read uses bounded memory, and is reported as unreachable", async () => {
  const a = await start({ id: 1n });
  a.meet({ id: 2n, url: "http://127.0.0.1:1" });
  const socket = await nonReadingDialer(a, "msgapp");
  const data = Buffer.alloc(1024 * 1024, "z");
  const before = process.memoryUsage.rss();
  // One gigabyte in total, made of one shared entry.
  for (let i = 0; i < 1024; i++) {
    a.send(append(1n, 2n, i, [entry(i + 1, data)]));
    if (i % 16 === 0) await new Promise((resolve) => setImmediate(resolve));
  }
  await a.until("it is reported", () => a.unreachable.length > 0);
  const grown = process.memoryUsage.rss() - before;
  assert.ok(grown < STREAM_QUEUE_BYTES + 4 * STREAM_BACKLOG_BYTES + 64 * 1024 * 1024, `grew by ${grown} bytes`);
  assert.ok(a.logged("dropped internal Raft message since sending buffer is full").length > 0);
  socket.destroy();
});

test("a large entry is queued behind waiting messages, and does not block the following ones", async () => {
  const a = await start({ id: 1n });
  a.meet({ id: 2n, url: "http://127.0.0.1:1" });
  const socket = await nonReadingDialer(a, "msgapp");
  const large = Buffer.alloc(STREAM_QUEUE_BYTES + 1);
  // One large entry is being written, the second heads the queue, a third is queued behind other messages, and any more
  // exceed the limit.
  for (let i = 0; i < 2; i++) a.send(append(1n, 2n, i, [entry(i + 1, large)]));
  a.send(append(1n, 2n, 2, []), append(1n, 2n, 2, [entry(3, Buffer.alloc(9))]));
  const dropped = (): number => a.logged("dropped internal Raft message since sending buffer is full").length;
  a.send(append(1n, 2n, 3, [entry(4, large)]));
  assert.equal(dropped(), 0);
  a.send(append(1n, 2n, 4, []));
  assert.equal(dropped(), 1);

  for (let i = 0; i < 100; i++) a.send(append(1n, 2n, 4, []));
  assert.equal(dropped(), 1, "further drops do not flood the log");
  socket.destroy();
});

test("a second stream of a member replaces the first", async () => {
  const a = await start({ id: 1n });
  a.meet({ id: 2n, url: "http://127.0.0.1:1" });
  const first = await nonReadingDialer(a, "message");
  const closed = once(first, "close");
  a.lines.length = 0;
  const second = await nonReadingDialer(a, "message");
  first.resume();
  await closed;
  const arrived = new Promise<void>((resolve) => {
    let received = "";
    second.on("data", (chunk) => {
      received += chunk.toString("latin1");
      if (received.includes("\x00\n\x08\x08\x10\x02\x18\x01 \x01@\x03")) resolve();
    });
  });
  second.resume();
  a.send(heartbeat(1n, 2n, 3));
  await arrived;
  second.destroy();
});

function snapMessage(index: number): Message {
  const message = new Message(MessageType.Snap, 2n, 1n);
  message.term = 3 as Term;
  message.snapshot = {
    data: Buffer.from('{"Root":{}}'),
    metadata: {
      index: index as Index,
      term: 2 as Term,
      confState: { voters: [1n, 2n], learners: [], votersOutgoing: [], learnersNext: [], autoLeave: false },
    },
  };
  return message;
}

function arrivedBytes(directory: string): number {
  if (!existsSync(directory)) return 0;
  return readdirSync(directory).reduce((sum, name) => sum + statSync(join(directory, name)).size, 0);
}

// covers: SN-06, SN-08 (etcd#22145)
test("a snapshot arrives complete, in bounded memory, and its completion is reported", async () => {
  const [a, b] = await pair();
  const path = join(a.directory, "out.db");
  const file = Buffer.alloc(64 * 1024 * 1024);
  for (let i = 0; i < file.length; i += 4) file.writeUInt32LE((i * 2654435761) >>> 0, i);
  writeFileSync(path, file);
  let released = 0;
  a.snapshot = (pending) => ({
    message: Object.assign(snapMessage(0x1234), { to: pending.to }),
    path,
    sizeBytes: file.length,
    release: () => released++,
  });
  setFlagsFromString("--expose-gc");
  const gc = runInNewContext("gc") as () => void;
  const collect = (): void => {
    gc();
    // A background thread frees collected buffers, and they count as used until then. A second collection waits for
    // that thread.
    gc();
  };
  collect();
  const before = process.memoryUsage().arrayBuffers;
  // Memory is read when a quarter, half and three quarters of the file have arrived.
  const held: number[] = [];
  const look = (): void => {
    if (arrivedBytes(join(b.directory, "snap")) >= ((held.length + 1) * file.length) / 4) {
      collect();
      held.push(process.memoryUsage().arrayBuffers - before);
    }
    if (held.length < 3 && a.snapshotsEnded.length === 0) setImmediate(look);
  };
  setImmediate(look);
  a.send(snapMessage(9));
  a.send(snapMessage(9));
  await a.until("its end", () => a.snapshotsEnded.length > 0);
  assert.deepEqual(a.snapshotsEnded, [{ id: 2n, status: "finished" }]);
  assert.equal(released, 1);
  assert.equal(b.snapshotsReceived.length, 1);
  const received = b.snapshotsReceived[0]!;
  assert.equal(received.path, join(b.directory, "snap", "0000000000001234.snap.db"));
  assert.equal(received.message.snapshot!.metadata.index, 0x1234);
  assert.ok(readFileSync(received.path).equals(file));
  assert.deepEqual(readdirSync(join(b.directory, "snap")), ["0000000000001234.snap.db"]);
  assert.equal(held.length, 3);
  assert.ok(Math.max(...held) < 32 * 1024 * 1024, `held ${held} bytes`);
  assert.deepEqual(a.unreachable, []);
});

test("a snapshot that the receiver rejects, or that has the wrong size, is reported as failed and leaves no file", async () => {
  const [a, b] = await pair();
  const path = join(a.directory, "out.db");
  writeFileSync(path, Buffer.alloc(100_000, "s"));
  let sizeBytes = 100_000;
  let released = 0;
  a.snapshot = () => ({ message: snapMessage(5), path, sizeBytes, release: () => released++ });
  b.snapshotProblem = new Error("the database is damaged");
  a.send(snapMessage(5));
  await a.until("the first end", () => a.snapshotsEnded.length === 1);
  b.snapshotProblem = null;
  sizeBytes = 100_001;
  a.send(snapMessage(5));
  await a.until("the second end", () => a.snapshotsEnded.length === 2);
  assert.deepEqual(
    a.snapshotsEnded.map((each) => each.status),
    ["failed", "failed"],
  );
  assert.equal(released, 2);
  await b.until("the cut", () => b.logged("failed to save incoming database snapshot").length === 1);
  assert.equal(b.snapshotsReceived.length, 1);
  assert.deepEqual(readdirSync(join(b.directory, "snap")), []);
});

test("removing a member cancels its snapshot transfer", async () => {
  const [a] = await pair();
  let released = 0;
  const path = join(a.directory, "out.db");
  writeFileSync(path, Buffer.alloc(1000));
  await new Promise<void>((resolve) => {
    a.snapshot = () => {
      a.transport.removePeer(2n);
      resolve();
      return { message: snapMessage(5), path, sizeBytes: 1000, release: () => released++ };
    };
    a.send(snapMessage(5));
  });
  assert.equal(released, 1);
});

test("the native storage format is sent only to a member that confirms its support before each transfer", async (t) => {
  const a = await start({ id: 1n });
  const path = join(a.directory, "out.db");
  writeFileSync(path, Buffer.alloc(1000));
  const seen: string[] = [];
  a.snapshot = (_asked, form) => {
    seen.push(form!);
    return { message: snapMessage(5), path, sizeBytes: 1000, release: () => {} };
  };
  let announcement: readonly [number, string];
  const receiver = createHttpServer((request, response) => {
    if (request.method === "POST") seen.push(request.url!);
    const [status, body] =
      request.url === ROUTES.filesSnapshot.path && request.method === "GET"
        ? announcement
        : [request.method === "POST" ? 204 : 404, ""];
    request.resume().on("end", () => response.writeHead(status).end(body));
  }).listen(0, "127.0.0.1");
  t.after(() => receiver.close().closeAllConnections());
  await once(receiver, "listening");
  a.transport.addPeer(2n, [`http://127.0.0.1:${(receiver.address() as AddressInfo).port}`]);
  const answers = [
    [200, FILES_FORMAT],
    [404, "404 page not found"],
    [200, "OK"],
  ] as const;
  for (const [i, answer] of answers.entries()) {
    announcement = answer;
    a.send(snapMessage(5));
    await a.until("its end", () => a.snapshotsEnded.length > i);
  }
  assert.deepEqual(seen, ["files", ROUTES.filesSnapshot.path, "bbolt", "/raft/snapshot", "bbolt", "/raft/snapshot"]);
});

/** Makes `node` dial a member 3 that accepts both streams and then sends nothing. */
async function meetMutePeer(t: TestContext, node: PeerNode): Promise<void> {
  const mute = createServer((socket) => {
    socket.on("error", () => {});
    socket.write("HTTP/1.1 200 OK\r\nX-Server-Version: 3.7.1\r\nTransfer-Encoding: chunked\r\n\r\n");
  });
  t.after(() => mute.close());
  await once(mute.listen(0, "127.0.0.1"), "listening");
  const establishedCount = node.logged(ESTABLISHED).length;
  node.meet({ id: 3n, url: `http://127.0.0.1:${(mute.address() as AddressInfo).port}` });
  await node.until("both streams are open", () => node.logged(ESTABLISHED).length === establishedCount + 2);
}

test("an idle stream times out, and a stream with heartbeats stays open", async (t) => {
  const [a, b] = await pair();
  await meetMutePeer(t, a);
  await passHeartbeats(a, b, 5);
  const lost = (): LogLine[] => a.logged(LOST);
  await a.until("both are given up", () => lost().length >= 2);
  for (const { fields } of lost()) assert.deepEqual([fields["remote-peer-id"], fields.error], ["3", "i/o timeout"]);
  assert.deepEqual(b.logged(LOST), []);
});

/** Advances the clocks of two connected nodes by `count` heartbeat intervals, and waits for each heartbeat. */
async function passHeartbeats(a: PeerNode, b: PeerNode, count: number): Promise<void> {
  // The heartbeat of the stream of appends is one byte.
  const heartbeatBytes = new MessageEncoder().linkHeartbeat.length + 1;
  const received = (): number[] => [
    a.metric(`etcd_network_peer_received_bytes_total{From="${b.id}"}`)!,
    b.metric(`etcd_network_peer_received_bytes_total{From="${a.id}"}`)!,
  ];
  for (let i = 0; i < count; i++) {
    const before = received();
    for (const node of [a, b]) node.time.pass(1667);
    await a.until("the heartbeats arrive", () =>
      received().every((bytes, at) => bytes === before[at]! + heartbeatBytes),
    );
  }
}

test("a peer that has moved is active again after a request to its old address has timed out", async (t) => {
  const a = await start({ id: 1n });
  const b = await start({ id: 2n });
  const oldAddress = createHttpServer().listen(0, "127.0.0.1");
  t.after(() => oldAddress.close().closeAllConnections());
  await once(oldAddress, "listening");
  const posted = new Promise((resolve) => oldAddress.on("request", ({ method }) => method === "POST" && resolve(null)));
  a.meet({ id: 2n, url: `http://127.0.0.1:${(oldAddress.address() as AddressInfo).port}` });
  a.send(heartbeat(1n, 2n));
  await posted;
  a.meet(b);
  b.meet(a);
  a.time.pass(DIAL_INTERVAL_MS);
  await a.connected(b);
  await passHeartbeats(a, b, 6);
  await a.time.passUntil("the request times out", () => a.logged(INACTIVE).length === 1, 1);
  assert.match(String(a.logged(INACTIVE)[0]!.fields.error), /on pipeline \(no answer in time\)/);
  await passHeartbeats(a, b, 2);
  assert.notEqual(a.transport.activeSinceMs(2n), null);
  assert.equal(a.metric('etcd_network_active_peers{Local="1",Remote="2"}'), 1);
  assert.deepEqual(a.logged(LOST), []);
});

/** Starts two connected transports, of which the first has failed to send a snapshot to the second. */
async function pairAfterFailedSnapshot(): Promise<[PeerNode, PeerNode]> {
  const [a, b] = await pair();
  const path = join(a.directory, "out.db");
  writeFileSync(path, "s");
  a.snapshot = () => ({ message: snapMessage(5), path, sizeBytes: 1, release: () => {} });
  b.snapshotProblem = new Error("no space left on device");
  a.send(snapMessage(5));
  await a.until("the failure", () => a.snapshotsEnded.length === 1);
  return [a, b];
}

test("after a failed snapshot, a peer is inactive for as long as it needs one, and no longer", async () => {
  const [a, b] = await pairAfterFailedSnapshot();
  a.needingSnapshot.add(2n);
  await passHeartbeats(a, b, 4);
  assert.equal(a.transport.activeSinceMs(2n), null);
  // As when another member has become the leader.
  a.needingSnapshot.clear();
  await passHeartbeats(a, b, 1);
  assert.notEqual(a.transport.activeSinceMs(2n), null);
});

test("a peer that can dial us, but that does not answer our dials, stays inactive", async (t) => {
  const [a] = await pairAfterFailedSnapshot();
  let dialCount = 0;
  const mute = createHttpServer(({ url }) => {
    if (url!.startsWith("/raft/stream/")) dialCount++;
  });
  t.after(() => mute.close().closeAllConnections());
  await once(mute.listen(0, "127.0.0.1"), "listening");
  a.meet({ id: 2n, url: `http://127.0.0.1:${(mute.address() as AddressInfo).port}` });
  a.time.pass(1667);
  await a.until("both streams are dialed", () => dialCount === 2);
  a.time.pass(1667);
  assert.equal(a.transport.activeSinceMs(2n), null);
  assert.deepEqual(a.logged(LOST), []);
});

test("a peer that we can dial, but that cannot dial us, stays inactive", async () => {
  const [a, b] = await pair();
  b.meet({ id: 1n, url: `http://127.0.0.1:${await freePort()}` });
  await a.until("both writers are lost", () => a.logged(LOST).length === 2);
  for (let count = 1; count <= 2; count++) {
    a.time.pass(1667);
    b.send(heartbeat(2n, 1n), append(2n, 1n, 0, []));
    await a.until("a message on each stream", () => a.stepped.length === 2 * count);
  }
  assert.equal(a.transport.activeSinceMs(2n), null);
});

test("after a failed snapshot, a peer stays inactive while one of its open streams is silent", async () => {
  const [a, b] = await pairAfterFailedSnapshot();
  a.time.pass(1667);
  b.send(heartbeat(2n, 1n));
  await a.until("a message on the other stream", () => a.stepped.length === 1);
  a.time.pass(1667);
  assert.equal(a.transport.activeSinceMs(2n), null);
  assert.deepEqual(a.logged(LOST), []);
});

function proposal(from: bigint, to: bigint): Message {
  const message = new Message(MessageType.Prop, to, from);
  message.entries = [new Entry(EntryType.Normal, 0 as Term, 0 as Index, Buffer.from("write"))];
  return message;
}

test("after a pause as long as the read timeout, a proposal is not written to a stream that the peer has closed", async () => {
  const [a, b] = await pair();
  b.transport.removePeer(1n);
  b.meet(a);
  // No timer runs during a pause.
  a.time.nowMs += 5000;
  // The responses to the heartbeats that have piled up come first.
  a.send(...Array.from({ length: 100 }, () => heartbeat(1n, 2n)), proposal(1n, 2n));
  await b.until("the proposal arrives", () => b.stepped.some(({ type }) => type === MessageType.Prop));
});

test("such a pause is also noticed if it falls between queuing a message and writing it", async () => {
  const [a, b] = await pair();
  a.transport.send(heartbeat(1n, 2n));
  a.time.nowMs += 5000;
  a.transport.flush();
  // The overdue heartbeat finds that write still pending, as it does over TLS.
  a.time.pass(0);
  await new Promise((resolve) => setImmediate(resolve));
  b.transport.removePeer(1n);
  b.meet(a);
  a.send(proposal(1n, 2n));
  await b.until("the proposal arrives", () => b.stepped.some(({ type }) => type === MessageType.Prop));
});

test("a proposal that arrived during a pause is read, although the stream's idle timer is due", async () => {
  const [a, b] = await pair();
  // A Node timer runs before sockets are read again, and so does this one.
  await new Promise(setImmediate);
  a.send(proposal(1n, 2n));
  b.time.nowMs += 5000;
  await new Promise(process.nextTick);
  b.time.pass(0);
  await b.until("the proposal arrives", () => b.stepped.length === 1);
  await turns();
  assert.ok(!b.logged(LOST).some(({ fields }) => fields["stream-reader-type"] === "stream Message"));
});

test("a peer that stops reading is disconnected, and its queued messages are freed", async () => {
  const a = await start({ id: 1n });
  a.meet({ id: 2n, url: "http://127.0.0.1:1" });
  const socket = await nonReadingDialer(a, "message");
  const closed = once(socket, "close");
  const proposal = new Message(MessageType.Prop, 2n, 1n);
  proposal.entries = [entry(0, Buffer.alloc(8 * 1024 * 1024))];
  a.send(proposal, proposal);
  await a.time.passUntil("the cut", () => a.logged(LOST).length > 0, 1000);
  await a.until("the report", () => a.unreachable.at(-1) === 2n);
  socket.resume();
  await closed;
});

test("120 MiB of proposals that waited for a leader are delivered, along with the other messages sent with them", async () => {
  const [a, b] = await pair();
  const proposal = new Message(MessageType.Prop, 2n, 1n);
  const data = Buffer.alloc(1024 * 1024);
  proposal.entries = Array.from({ length: 40 }, () => entry(0, data));
  a.send(heartbeat(1n, 2n), proposal, proposal, proposal, heartbeat(1n, 2n));
  await b.until("all of it", () => b.stepped.length === 5);
  assert.equal(b.stepped.flatMap(({ entries }) => entries).length, 120);
});

test("a stream's idle timeout is the read timeout, and three heartbeats are sent within it", async (t) => {
  const a = await start({ id: 1n, readTimeoutMs: 15_000 });
  await meetMutePeer(t, a);
  assert.equal(await a.time.passUntil("the timeout", () => a.logged(LOST).length > 0, 1000), 15_000);
  a.transport.removePeer(3n);

  a.meet({ id: 2n, url: "http://127.0.0.1:1" });
  a.lines.length = 0;
  const socket = await nonReadingDialer(a, "msgapp");
  const sentBytes = (): number => a.metric('etcd_network_peer_sent_bytes_total{To="2"}')!;
  // A heartbeat of this stream is one byte.
  for (let count = 1; count <= 3; count++) {
    assert.equal(await a.time.passUntil("a heartbeat", () => sentBytes() === count, 1000), 5000);
  }
  socket.destroy();
});

test("a stalled write fails after the write timeout, regardless of the read timeout", async () => {
  const proposal = new Message(MessageType.Prop, 2n, 1n);
  proposal.entries = [entry(0, Buffer.alloc(8 * 1024 * 1024))];
  const disconnectAfterMs = async (timeouts: Partial<PeerNodeOptions>): Promise<number> => {
    const a = await start({ id: 1n, ...timeouts });
    a.meet({ id: 2n, url: "http://127.0.0.1:1" });
    const socket = await nonReadingDialer(a, "message");
    a.send(proposal);
    const tookMs = await a.time.passUntil("the cut", () => a.logged(LOST).length > 0, 1000);
    socket.destroy();
    return tookMs;
  };
  // The pending data is just over four times the backlog, so the timeout is five times as long.
  const patientMs = await disconnectAfterMs({ writeTimeoutMs: 10_000 });
  assert.ok(patientMs >= 50_000 && patientMs < 60_000, `${patientMs} ms`);
  const impatientMs = await disconnectAfterMs({ readTimeoutMs: 600_000 });
  assert.ok(impatientMs >= 25_000 && impatientMs < 30_000, `${impatientMs} ms`);
});

test("a stalled snapshot is aborted, leaves no file, and frees its slot", async () => {
  const b = await start({ id: 2n });
  const port = Number(new URL(b.url).port);
  for (let i = 1; i <= 2; i++) {
    const socket = connect(port, "127.0.0.1");
    socket.on("error", () => {});
    socket.write(
      "POST /raft/snapshot HTTP/1.1\r\nHost: x\r\nX-Server-Version: 3.7.1\r\nX-Min-Cluster-Version: 3.0.0\r\n" +
        "X-Etcd-Cluster-ID: 346a7a4867ccef9e\r\nContent-Length: 1000000\r\n\r\n",
    );
    socket.write(encodeFrame(snapMessage(6)));
    socket.write(Buffer.alloc(5000));
    socket.resume();
    await b.until("it has begun", () => arrivedBytes(join(b.directory, "snap")) === 5000);
    await b.time.passUntil("the connection is closed", () => socket.closed, 1000);
    await b.until("it is given up", () => b.logged("failed to save incoming database snapshot").length === i);
  }
  assert.equal(b.logged("receiving database snapshot").length, 2);
  assert.deepEqual(readdirSync(join(b.directory, "snap")), []);
});

test("a peer whose probes fail is logged", async () => {
  const a = await start({ id: 1n });
  a.meet({ id: 2n, url: "http://127.0.0.1:1" });
  for (let i = 0; i < 2; i++) assert.deepEqual(await a.probe(2n), { kind: "refused" });
  assert.equal(a.logged("prober detected unhealthy status")[0]!.fields["remote-peer-id"], "2");
});

test("a peer that accepts probes and never answers them is logged", async (t) => {
  const a = await start({ id: 1n });
  const silent = createHttpServer((request, response): unknown =>
    request.url === ROUTES.probe.path ? silent.emit("probed") : response.writeHead(404).end(),
  );
  t.after(() => silent.close().closeAllConnections());
  await once(silent.listen(0, "127.0.0.1"), "listening");
  a.meet({ id: 2n, url: `http://127.0.0.1:${(silent.address() as AddressInfo).port}` });
  for (let i = 0; i < 2; i++) {
    const outcome = a.probe(2n);
    await once(silent, "probed");
    a.time.pass(5000);
    assert.deepEqual(await outcome, { kind: "unanswered" });
  }
  assert.match(String(a.logged("prober detected unhealthy status")[0]!.fields.error), /i\/o timeout/);
});

test("no callback is called after the transport has stopped", async () => {
  const [a, b] = await pair();
  a.transport.stop();
  const told = a.unreachable.length;
  b.send(heartbeat(2n, 1n));
  a.send(heartbeat(1n, 2n));
  await b.until("the loss is noticed", () => b.unreachable.includes(1n));
  assert.equal(a.unreachable.length, told);
  assert.deepEqual(a.stepped, []);
});

test("a peer's connection is reported to the member once", async () => {
  const [a, b] = await pair();
  assert.deepEqual([a.greeted, b.greeted], [[2n], [1n]]);
});

test("connected peers are probed over one connection", async (t) => {
  const [a] = await pair();
  const sockets = new Set();
  const seen = (message: unknown): void => {
    const { url, socket } = (message as { request: { url: string; socket: object } }).request;
    if (url === ROUTES.probe.path) sockets.add(socket);
  };
  subscribe("http.server.request.start", seen);
  t.after(() => unsubscribe("http.server.request.start", seen));
  for (let i = 0; i < 3; i++) await a.probe(2n);
  assert.equal(sockets.size, 1);

  await a.probe(2n, { isOnNewConnection: true });
  assert.equal(sockets.size, 2);
});

test("a probe and its response each carry their sender's vitals", async () => {
  const [a, b] = await pair();
  b.vitals = { ...b.vitals, lastIndex: 7, wantsNewLeader: true };
  assert.partialDeepStrictEqual(await a.probe(2n, { isPadded: true }), { kind: "answered", vitals: b.vitals });
  assert.deepEqual(b.vitalsHeard, [{ id: 1n, vitals: a.vitals }]);
});

test("a member of another cluster at a peer's address gives and gets no vitals", async () => {
  const a = await start({ id: 1n });
  const stranger = await start({ id: 2n, clusterId: 99n });
  a.meet(stranger);
  assert.partialDeepStrictEqual(await a.probe(2n), { kind: "answered", vitals: null });
  assert.deepEqual(stranger.vitalsHeard, []);
});
