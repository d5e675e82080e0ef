/** A member starts with limited address space, on SMB, with corruption checks weeks apart, and with IPv6 alongside IPv4. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { closeSync, existsSync, openSync, readdirSync } from "node:fs";
import { type ClientHttp2Session, type ClientHttp2Stream, connect } from "node:http2";
import { networkInterfaces } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { type TestContext, test } from "node:test";
import { DefragmentRequest, DefragmentResponse, RangeRequest } from "@quorate/api/messages";
import { CTL_TIMEOUTS, freePorts, MAIN, runQuorate, ServerProcess, until } from "./harness/processes.ts";
import { Calls, enableUsers } from "./harness/rpc.ts";

/** What V8 reserves for a member's three threads: THREAD_EXTRA_BYTES each. */
const THREADS_KIB = 864 * 1024;
/** A little less than the smallest `ulimit -v` in docs/guides/production-checklist.md. */
const SMALL_KIB = 2_000_000 + THREADS_KIB;

const hasIpv6 = Object.values(networkInterfaces()).some((each) => each?.some(({ address }) => address === "::1"));

test("a member serves and is defragmented with five gigabytes of address space", async (context) => {
  if (process.platform !== "linux") return context.skip("other systems do not limit it");
  const server = await ServerProcess.quorate({ addressSpaceKiB: 4 * 1024 ** 2 + THREADS_KIB });
  const calls = new Calls(server.ports.client);
  try {
    await calls.put("a", "a");
    await calls.unary("etcdserverpb.Maintenance/Defragment", DefragmentRequest, DefragmentResponse, {});
    assert.equal(await calls.get("a"), "a");
  } finally {
    calls.close();
    await server.dispose();
  }
});

test("with three gigabytes of address space, a member accepts or rejects each of a burst of large writes", async (context) => {
  if (process.platform !== "linux") return context.skip("other systems do not limit it");
  const server = await ServerProcess.quorate({ addressSpaceKiB: SMALL_KIB });
  const connections = Array.from({ length: 100 }, () => new Calls(server.ports.client));
  const value = randomBytes(Math.floor(1.4 * 1024 ** 2));
  const json = Buffer.from(JSON.stringify({ key: btoa("json"), value: value.toString("base64") }));
  const http = async (method: string, path: string, body: Uint8Array<ArrayBuffer>): Promise<void> => {
    const response = await fetch(`http://${server.endpoint}${path}`, { method, body });
    const text = await response.text();
    if (!response.ok) throw new Error(text);
  };
  const frontEnds = [
    (i: number) => connections[i]!.put(`grpc-${i}`, value),
    () => http("POST", "/v3/kv/put", json),
    (i: number) => http("PUT", `/kv/http-${i}`, value),
  ];
  try {
    for (const write of [(i: number) => connections[0]!.put(`k${i}`, value), (i: number) => frontEnds[i % 3]!(i)]) {
      const outcomes = await Promise.allSettled(connections.map((_, i) => write(i)));
      assert.ok(!server.hasExited, server.log);
      assert.ok(outcomes.some(({ status }) => status === "fulfilled"));
      for (const outcome of outcomes) {
        if (outcome.status === "rejected")
          assert.match(outcome.reason.message, /too many|too much|overloaded|timed out/);
      }
    }
    await connections[0]!.put("after", value);
  } finally {
    for (const calls of connections) calls.close();
    await server.dispose();
  }
});

test("with three gigabytes of address space, a member outlives clients that do not read their large responses", async (context) => {
  if (process.platform !== "linux") return context.skip("other systems do not limit it");
  const server = await ServerProcess.quorate({ addressSpaceKiB: SMALL_KIB });
  const calls = new Calls(server.ports.client);
  const sessions = Array.from({ length: 10 }, () => connect(`http://${server.endpoint}`).on("error", () => {}));
  const range = RangeRequest.encode({ key: Buffer.from("k0"), rangeEnd: Buffer.from("k9") });
  const headers = { ":method": "POST", ":path": "/etcdserverpb.KV/Range", "content-type": "application/grpc" };
  try {
    for (let i = 0; i < 6; i++) await calls.put(`k${i}`, randomBytes(Math.floor(1.4 * 1024 ** 2)));
    const begun = Array.from({ length: 1000 }, (_, i) => {
      const stream = sessions[i % sessions.length]!.request(headers).on("error", () => {});
      stream.end(Buffer.concat([Buffer.from([0, 0, 0, 0, range.length]), range]));
      return new Promise((resolve) => stream.on("readable", resolve).on("close", resolve));
    });
    await Promise.all(begun);
    await calls.put("after");
  } finally {
    for (const session of sessions) session.destroy();
    calls.close();
    await server.dispose();
  }
});

for (const path of ["/kv/?list&values", "/kv/?watch&revision=1", "/etcdserverpb.KV/RangeStream"]) {
  test(`with three gigabytes of address space, a member outlives clients that do not read ${path}`, async (context) => {
    if (process.platform !== "linux") return context.skip("other systems do not limit it");
    const server = await ServerProcess.quorate({ addressSpaceKiB: SMALL_KIB });
    const calls = new Calls(server.ports.client);
    const sessions: ClientHttp2Session[] = [];
    const open = (target: string): ClientHttp2Stream => {
      const session = connect(`http://${server.endpoint}`).on("error", () => {});
      sessions.push(session);
      if (target.startsWith("/kv/")) return session.request({ ":path": target }).on("error", () => {});
      const range = RangeRequest.encode({ key: Buffer.from("k0"), rangeEnd: Buffer.from("k9") });
      const stream = session.request({ ":method": "POST", ":path": target, "content-type": "application/grpc" });
      return stream.on("error", () => {}).end(Buffer.concat([Buffer.from([0, 0, 0, 0, range.length]), range]));
    };
    // A watch sends a few bytes before its first event, so wait for more than those.
    const stalled = (stream: ClientHttp2Stream): Promise<void> =>
      new Promise((resolve) => {
        stream.on("close", resolve).on("end", resolve);
        stream.on("readable", () => stream.read(1000) !== null && resolve());
      });
    try {
      for (let i = 0; i < 6; i++) await calls.put(`k${i}`, randomBytes(Math.floor(1.4 * 1024 ** 2)));
      const [slow, watch] = [open("/kv/?list&values"), open("/kv/after?watch")];
      await Promise.all([once(slow, "readable"), once(watch, "readable")]);
      await Promise.all(Array.from({ length: 400 }, () => stalled(open(path))));
      await calls.put("after");
      let events = "";
      for await (const piece of watch) {
        events += piece;
        if (events.includes('"type":"put"')) break;
      }
      assert.match(events, /"type":"put"/);
      // Unread watches exhaust the memory, and then the connections that hold the most are closed.
      if (!path.includes("watch")) assert.equal((await text(slow)).match(/"key":"k\d"/g)?.length, 6);
    } finally {
      for (const session of sessions) session.destroy();
      calls.close();
      await server.dispose();
    }
  });
}

async function fillMemoryAndSaveSnapshot(member: ServerProcess): Promise<void> {
  const calls = new Calls(member.ports.client);
  await assert
    .rejects(async () => {
      for (let i = 0; i < 250_000; i += 500) {
        await Promise.all(Array.from({ length: 500 }, (_, at) => calls.put(`long/${i + at}`.padEnd(2048, "."))));
      }
    }, /database space exceeded/)
    .finally(() => calls.close());
  const save = ["snapshot", "save", join(member.directory, "saved.db"), `--endpoints=${member.endpoint}`];
  const saved = await runQuorate([...save, ...CTL_TIMEOUTS]);
  assert.equal(saved.code, 0, saved.stderr);
}

test("with three gigabytes of address space, a member rejects keys that would not fit, saves a snapshot, restarts, and can be emptied", async (context) => {
  if (process.platform !== "linux") return context.skip("other systems do not limit it");
  const options = { addressSpaceKiB: SMALL_KIB };
  const first = await ServerProcess.quorate(options);
  context.after(() => first.dispose());
  await fillMemoryAndSaveSnapshot(first);
  await first.kill("SIGKILL");
  const second = await ServerProcess.quorate({ ...options, directory: first.directory, waitUntilReady: false });
  try {
    await until("it serves", () => second.log.includes("ready to serve client requests"));
    const endpoints = `--endpoints=${second.endpoint}`;
    const status = await runQuorate(["cluster", "status", endpoints]);
    assert.match(
      status.stdout.replaceAll(/\s+/g, " "),
      /keys, history, leases and watches take 10\d % of their memory/,
    );
    const freed = await runQuorate(["space", "free", "long/", "--yes", endpoints]);
    assert.match(
      freed.stdout,
      /Deleting in parts.*Deleted [78]\d,\d{3} keys.*Writes work/s,
      `${freed.stderr}\n${second.log}`,
    );
  } finally {
    await second.dispose();
  }
});

/** Starts a cluster of a member with plenty of memory and one with three gigabytes of address space. */
async function roomyAndSmall(context: TestContext) {
  const cluster = [
    { name: "roomy", ports: await freePorts() },
    { name: "small", ports: await freePorts() },
  ];
  const [roomy, small] = await Promise.all([
    ServerProcess.quorate({ ...cluster[0]!, cluster }),
    ServerProcess.quorate({ ...cluster[1]!, cluster, addressSpaceKiB: SMALL_KIB }),
  ]);
  context.after(() => Promise.all([roomy.dispose(), small.dispose()]));
  const calls = new Calls(roomy.ports.client);
  context.after(() => calls.close());

  const free = async (): Promise<string> => {
    const freed = await runQuorate(["space", "free", "long/", "--yes", `--endpoints=${roomy.endpoint}`]);
    assert.equal(freed.code, 0, `${freed.stderr}\n${small.log}`);
    return freed.stdout;
  };
  return { roomy, calls, free };
}

test("space free deletes in parts through a member with plenty of memory, if another voter has little", async (context) => {
  if (process.platform !== "linux") return context.skip("other systems do not limit it");
  const { roomy, calls, free } = await roomyAndSmall(context);
  // Two such names do not fit in one request.
  for (let i = 0; i < 5; i++) await calls.put(`long/${i}`.padEnd(800_000, "."));
  await fillMemoryAndSaveSnapshot(roomy);
  assert.match(await free(), /Deleting in parts.*Deleted [\d,]+ keys.*Writes work/s);
});

test("a delete needs no memory for the names of its keys, although they fill most of a voter's", async (context) => {
  if (process.platform !== "linux") return context.skip("other systems do not limit it");
  const { calls, free } = await roomyAndSmall(context);
  for (let i = 0; i < 150; i++) await calls.put(`long/${i}`.padEnd(800_000, "."));

  const output = await free();
  assert.match(output, /Deleted 150 keys.*Writes work/s);
  assert.doesNotMatch(output, /in parts/);
});

const compiledOnLinux = {
  skip: (process.platform !== "linux" || MAIN.endsWith(".ts")) && "it needs Linux and the compiled command",
};

test(
  "a member without address space to hash a password fails that call, and goes on serving",
  compiledOnLinux,
  async (context) => {
    const member = await ServerProcess.quorate({ addressSpaceKiB: 2_000_000 });
    context.after(() => member.dispose());
    const calls = new Calls(member.ports.client);
    context.after(() => calls.close());
    // This starts the storage writer's thread, which takes the space that there is.
    await calls.put("a", "kept");
    await calls.unary("etcdserverpb.Maintenance/Defragment", DefragmentRequest, DefragmentResponse, {});
    await assert.rejects(enableUsers(`http://${member.endpoint}`), /user\/add/);
    await until("it logs the cause", () => /hashes passwords.*no address space left/.test(member.log));
    assert.equal(await calls.get("a"), "kept");
  },
);

test("on SMB, a member replaces its manifest, and loses nothing if another program has that open", async (context) => {
  if (process.platform !== "linux") return context.skip("the stand-in for SMB needs /proc");
  const environment = { NODE_OPTIONS: `--require=${join(import.meta.dirname, "harness/smb-renames.cjs")}` };
  const first = await ServerProcess.quorate({ environment });
  context.after(() => first.dispose());
  const ctl = (...args: string[]) => runQuorate(["ctl", `--endpoints=${first.endpoint}`, ...args]);
  await ctl("put", "a", "kept");
  const database = join(first.directory, "data/member/db");
  await until("the key is being flushed", () => readdirSync(database).some((name) => name.endsWith(".rev")));
  assert.match((await ctl("defrag")).stdout, /Finished defragmenting/, first.log);
  const manifest = join(database, "manifest");
  const descriptor = openSync(manifest, "r");
  await ctl("defrag");
  await first.kill("SIGKILL");
  closeSync(descriptor);
  assert.equal(existsSync(manifest), false);
  const verified = await runQuorate(["utl", "dump", "keys", `--data-dir=${first.directory}/data`]);
  assert.match(verified.stdout, /kept/, verified.stderr);
  const second = await ServerProcess.quorate({ environment, directory: first.directory, ports: first.ports });
  try {
    assert.equal((await ctl("get", "a")).stdout, "a\nkept\n");
    assert.match(second.log, /"applied-index":[1-9]/, "from the database, and not only from the WAL");
  } finally {
    await second.dispose();
  }
});

test("a member checks its data every 30 days, and is reached by IPv6 at 0.0.0.0", async () => {
  const ports = await freePorts();
  const server = await ServerProcess.quorate({
    ports,
    flags: [`--listen-client-urls=http://0.0.0.0:${ports.client}`, "--corrupt-check-time=720h"],
  });
  try {
    for (const host of hasIpv6 ? ["127.0.0.1", "[::1]"] : ["127.0.0.1"]) {
      assert.equal((await fetch(`http://${host}:${ports.client}/health`)).status, 200);
    }
  } finally {
    await server.dispose();
  }
});
