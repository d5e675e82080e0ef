/**
 * Tests etcd's two proxies: the TCP gateway (ours and etcd's), and the advice that Quorate prints in place of a gRPC
 * proxy.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect, createServer } from "node:net";
import { text } from "node:stream/consumers";
import { after, before, describe, it } from "node:test";
import { connect as connectStore } from "@quorate/client";
import { freePort } from "@quorate/local-cluster/free-ports";
import { MAIN, NODE, RunningCommand, runQuorate, ServerProcess, until } from "./harness/processes.ts";
import { pathOf, without } from "./harness/programs.ts";

/** Runs a proxy on a free port, and resolves when it says that it is ready. */
async function startProxy(command: readonly string[], flags: readonly string[]) {
  const port = await freePort();
  const proxy = new RunningCommand(command[0]!, [...command.slice(1), `--listen-addr=127.0.0.1:${port}`, ...flags]);
  await proxy.until("it is ready", () => /ready to proxy client requests|started gRPC proxy/.test(proxy.output));
  return Object.assign(proxy, { port });
}

const GATEWAYS = [
  { name: "quorate gateway start", command: () => [NODE, MAIN, "gateway", "start"], skip: false },
  { name: "etcd's own gateway", command: () => [pathOf("etcd"), "gateway", "start"], skip: without("etcd 3.6") },
];

for (const { name, command, skip } of GATEWAYS) {
  describe(name, { skip }, () => {
    it("uses the endpoints round-robin, skips a dead one until it is back, and exits on a signal", async (t) => {
      const servers = [..."ab"].map((word) => createServer((socket) => socket.on("error", () => {}).end(word)));
      for (const server of servers) {
        t.after(() => server.close());
        await once(server.listen(await freePort(), "127.0.0.1"), "listening");
      }
      const [a, b] = servers.map((server) => (server.address() as AddressInfo).port);
      const flags = ["--endpoints", `http://127.0.0.1:${a}`, `--endpoints=127.0.0.1:${b}`, "--retry-delay=50ms"];
      using gateway = await startProxy(command(), flags);
      const askOnce = (): Promise<string> => text(connect(gateway.port, "127.0.0.1"));
      const ask = async (): Promise<string> => (await askOnce()) + (await askOnce());
      assert.equal(await ask(), "ab");
      servers[1]!.close();
      assert.equal(await ask(), "aa");
      await gateway.until("it logs the failure", () => gateway.output.includes('"msg":"deactivated endpoint"'));
      servers[1]!.listen(b, "127.0.0.1");
      await until("both are used again", async () => (await ask()).includes("b"));
      assert.equal((await gateway.stop("SIGTERM")).code, "SIGTERM");
    });
  });
}

describe("in front of a member", () => {
  let member: ServerProcess;
  before(async () => {
    member = await ServerProcess.quorate();
  });
  after(() => member.dispose());

  async function assertServes(port: number, key: string): Promise<void> {
    await using store = connectStore(`127.0.0.1:${port}`, { discover: false });
    const { revision } = await store.put(key, "one");
    assert.equal((await store.get(key)).value, "one");
    const watch = store.watch(key, { from: revision + 1 });
    await store.put(key, "two");
    assert.equal((await watch.next()).value?.value, "two");
  }

  it("the gateway carries calls and watches, when it is started as the program etcd starts it", async () => {
    using gateway = await startProxy([NODE, MAIN, "serve", "gateway", "start"], [`--endpoints=${member.endpoint}`]);
    await assertServes(gateway.port, "gateway");
  });

  it("grpc-proxy suggests an observer or etcd's own proxy", async () => {
    for (const words of [["grpc-proxy"], ["serve", "grpc-proxy"]]) {
      const { code, stderr } = await runQuorate([...words, "start", `--endpoints=${member.endpoint}`]);
      assert.equal(code, 1);
      assert.match(stderr, /an observer .*etcd's own proxy/s);
    }
  });

  it("etcd's own gRPC proxy carries calls and watches", { skip: without("etcd 3.6") }, async () => {
    const flags = [`--endpoints=${member.endpoint}`, `--data-dir=${member.directory}/proxy`];
    using proxy = await startProxy([pathOf("etcd"), "grpc-proxy", "start"], flags);
    await assertServes(proxy.port, "grpc-proxy");
  });

  it("a gateway that cannot start says why, and exits with 1", async () => {
    const refusals = [
      [`--listen-addr=${member.endpoint}`, /address already in use/],
      ["--listen-addr=23790", /write a host and a port/],
      ["--endpoints=", /no endpoints found/],
      ["--retry-delay=5", /missing unit/],
    ] as const;
    const usual = ["--listen-addr=127.0.0.1:0"];
    const endpoint = `--endpoints=127.0.0.1:${member.ports.peer}`;
    for (const [flag, cause] of refusals) {
      const { code, stderr } = await runQuorate([
        "gateway",
        "start",
        ...usual,
        ...(flag === "--endpoints=" ? [] : [endpoint]),
        flag,
      ]);
      assert.equal(code, 1, flag);
      assert.match(stderr, cause);
    }
  });
});
