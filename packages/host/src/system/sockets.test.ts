import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { test } from "node:test";
import { keepAlive } from "./sockets.ts";

const TABLE = "/proc/net/tcp";
const KEEP_ALIVE_TIMER = "02";

/** The timer that the kernel keeps for the connection: a row has its local address as the second column, "tr:tm->when" as the sixth. */
function timerOf({ localPort, remotePort }: Socket): string | undefined {
  const ends = [localPort, remotePort].map((port) => `0100007F:${port!.toString(16).toUpperCase().padStart(4, "0")}`);
  const row = readFileSync(TABLE, "utf8")
    .split("\n")
    .find((line) => line.includes(ends.join(" ")));
  return row?.trim().split(/\s+/)[5]?.split(":")[0];
}

test("TCP keep-alive works whether it is enabled before or after connecting", async (context) => {
  if (process.platform !== "linux") return context.skip(`no ${TABLE}`);
  const server = createServer((socket) => socket.resume());
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const early = connect(port, "127.0.0.1");
  keepAlive(early);
  await once(early, "connect");
  const late = connect(port, "127.0.0.1");
  await once(late, "connect");
  assert.notEqual(timerOf(late), KEEP_ALIVE_TIMER);
  keepAlive(late);
  assert.deepEqual([timerOf(early), timerOf(late)], [KEEP_ALIVE_TIMER, KEEP_ALIVE_TIMER]);
  early.destroy();
  late.destroy();
  server.close();
});
