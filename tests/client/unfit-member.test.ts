/** What the commands and npm's `etcd3` API make of an unfit member's refusal. A stub refuses, and a real member serves. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import { type TestContext, test } from "node:test";
import { UNFIT_EXPLANATION, UNFIT_REFUSAL } from "@quorate/api";
import { Etcd3, isRecoverableError } from "@quorate/etcd3-api";
import { withCluster } from "../harness/cluster.ts";
import { runQuorate } from "../harness/processes.ts";

const EMPTY_MESSAGE = Buffer.alloc(5);
const HEADERS = { ":status": 200, "content-type": "application/grpc" };

/** Starts a server that answers Status and refuses everything else. Resolves with its URL. */
async function unfitMember(context: TestContext): Promise<string> {
  const server = createServer().on("stream", (stream: ServerHttp2Stream, headers) => {
    stream.on("error", () => {}).resume();
    if (!headers[":path"]!.endsWith("/Status")) {
      stream.respond({ ...HEADERS, "grpc-status": 14, "grpc-message": UNFIT_REFUSAL }, { endStream: true });
      return;
    }
    stream.respond(HEADERS, { waitForTrailers: true });
    stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": 0 }));
    stream.end(EMPTY_MESSAGE);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  context.after(() => void server.close());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

test("with one endpoint, a command says once that the member is unfit", async (context) => {
  const environment = { ETCDCTL_ENDPOINTS: await unfitMember(context) };
  for (const command of [
    "ctl put k v --command-timeout=2s",
    "ctl put k v --command-timeout=2s --user=root:x",
    "ctl get k --stream",
    "ctl watch k",
    "ctl lease keep-alive --once 1",
    "ctl endpoint health --command-timeout=2s",
    "history k --command-timeout=2s",
    "exec --lock=a --wait=2s -- true",
  ]) {
    const { code, stderr } = await runQuorate(command.split(" "), { environment });
    assert.notEqual(code, 0, command);
    assert.equal(stderr.split(UNFIT_EXPLANATION).length, 2, `${command}: ${stderr}`);
  }
});

test("with one endpoint, the etcd3 API fails with a recoverable error that says so", async (context) => {
  const client = new Etcd3({ hosts: await unfitMember(context), dialTimeout: 2_000 });
  const put = client.put("k").value("v").exec();
  await assert.rejects(
    put.finally(() => client.close()),
    (error: Error) => isRecoverableError(error) && error.message.includes(UNFIT_EXPLANATION),
  );
});

test("with three endpoints, the commands are served by the one that is fit", async (context) => {
  const unfit = [await unfitMember(context), await unfitMember(context)];
  await withCluster({ size: 1 }, async ({ members }) => {
    const environment = { ETCDCTL_ENDPOINTS: [...unfit, members[0]!.clientUrl].join() };
    const run = async (command: string): Promise<string> => {
      const { code, stdout, stderr } = await runQuorate(command.split(" "), { environment });
      assert.equal(code, 0, `${command}: ${stderr}`);
      return stdout;
    };

    await run("ctl put k v");
    assert.equal(await run("ctl get k --stream"), "k\nv\n");
    const [, lease] = (await run("ctl lease grant 600")).split(" ");
    await run(`ctl lease keep-alive --once ${lease}`);
    await run("history k");
    await run("exec --lock=a -- true");
  });
});
