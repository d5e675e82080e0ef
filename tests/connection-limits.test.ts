/**
 * Tests the connection limit: 450 clients connect to a member that is limited to 400 file descriptors. The member
 * reserves what it needs, rejects the excess clients, and logs it. Idle clients are evicted in favor of new ones.
 */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { freePorts, type Ports, ServerProcess, until } from "./harness/processes.ts";
import { Calls } from "./harness/rpc.ts";

const OPEN_FILES = 400;
/** The number of client connection slots. Like etcd, the member reserves 150 file descriptors. */
const PLACES = 250;
const BUSY_CLIENTS = 450;
const VALUE_BYTES = 1_000_000;
/** Enough values to fill more than one 16 MiB WAL segment. */
const VALUES = 20;

const root = mkdtempSync(join(tmpdir(), "connections-"));
const running: ServerProcess[] = [];
const busy: Socket[] = [];
after(async () => {
  for (const socket of busy) socket.destroy();
  await Promise.all(running.map((server) => server.dispose()));
  rmSync(root, { recursive: true });
});

test("a member with 400 file descriptors keeps serving while 450 clients hold connections open", {
  timeout: 300_000,
}, async (t) => {
  const ports = await Promise.all([freePorts(), freePorts()]);
  const server = await start("first", ports);
  let second = await start("second", ports);
  await Promise.all([server.untilReady(), second.untilReady()]);
  const secondCalls = new Calls(second.ports.client);
  const early = new Calls(server.ports.client);
  await early.put("before", "1");

  await t.test("clients beyond the limit are rejected immediately", async () => {
    const outcomes = await Promise.all(Array.from({ length: BUSY_CLIENTS }, () => busyClient(server.ports.client)));
    const served = outcomes.filter((outcome) => outcome === "served").length;
    // The early client occupies a slot too, and perhaps the connection of the readiness probe.
    assert.ok(served === PLACES - 1 || served === PLACES - 2, `${served} clients were served`);
  });

  await t.test("health and metrics are still served on the same port, and the log output says what to do", async () => {
    assert.equal((await ask(server, "/health")).status, 200);
    const metrics = await (await ask(server, "/metrics")).text();
    assert.match(metrics, /^quorate_connections_limit\{endpoint="client"\} 250$/m);
    assert.match(metrics, /^quorate_connections_turned_away_total\{endpoint="client"\} 2\d\d$/m);
    assert.match(metrics, /^os_fd_limit 400$/m);
    assert.ok(Number(/^os_fd_used (\d+)$/m.exec(metrics)?.[1]) > PLACES);
    assert.match(server.log, /"too many connections; turning new ones away".*"limit":250.*"open-files-limit":400/);
  });

  await t.test("the other member can reconnect", async () => {
    await second.kill("SIGTERM");
    second = await start("second", ports);
    await second.untilReady();
    assert.equal(await secondCalls.get("before"), "1");
  });

  await t.test("both members can open new WAL segments", async () => {
    const value = "v".repeat(VALUE_BYTES);
    for (let i = 0; i < VALUES; i++) await early.put(`large/${i % 4}`, value);
    await early.put("after", "2");
    assert.equal(await secondCalls.get("after"), "2");
  });

  await t.test("new clients are served once the busy ones have left, even if idle ones hold all slots", async () => {
    for (const socket of busy) socket.destroy();
    for (let i = 0; i < PLACES; i++) busyClient(server.ports.client, PREFACE);
    const late = new Calls(server.ports.client);
    await until("somebody is let in", async () => (await late.get("after").catch(() => "nothing")) === "2");
    late.client.close();
  });
  early.client.close();
  secondCalls.client.close();
});

/** Starts a member without waiting for readiness, which needs both. Only the first has a low file descriptor limit. */
async function start(name: "first" | "second", ports: readonly [Ports, Ports]): Promise<ServerProcess> {
  const cluster = [
    { name: "first", ports: ports[0] },
    { name: "second", ports: ports[1] },
  ];
  const server = await ServerProcess.quorate({
    ...cluster.find((seat) => seat.name === name)!,
    cluster,
    directory: join(root, name),
    waitUntilReady: false,
    ...(name === "first" ? { openFiles: OPEN_FILES } : {}),
  });
  running.push(server);
  return server;
}

/** Sends a request over a new connection, as a health probe does. */
function ask(server: ServerProcess, path: string): Promise<Response> {
  return fetch(`http://${server.endpoint}${path}`, { headers: { connection: "close" } });
}

const PREFACE = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0", "latin1");
const SETTINGS_FRAME = 4;

const WATCH = "/etcdserverpb.Watch/Watch";
const GRPC = "application/grpc";
/** The header block of a POST request over http, encoded with HPACK's static table. */
const HEAD = `\x83\x86\x04${String.fromCharCode(WATCH.length)}${WATCH}\x0f\x10${String.fromCharCode(GRPC.length)}${GRPC}`;
/** A HEADERS frame with it, which opens stream 1 and leaves it open. */
const OPENED_WATCH = Buffer.from(`\0\0${String.fromCharCode(HEAD.length)}\x01\x04\0\0\0\x01${HEAD}`, "latin1");

/** Opens an HTTP/2 connection with a watch and keeps it open. Resolves with the server's reaction. */
function busyClient(port: number, sent = Buffer.concat([PREFACE, OPENED_WATCH])): Promise<"served" | "turned away"> {
  return new Promise((resolve) => {
    const socket = connect(port, "127.0.0.1");
    busy.push(socket);
    socket.on("error", () => {});
    socket.once("data", (chunk: Buffer) => resolve(chunk[3] === SETTINGS_FRAME ? "served" : "turned away"));
    socket.once("close", () => resolve("turned away"));
    socket.write(sent);
  });
}
