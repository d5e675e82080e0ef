/**
 * Tests the per-client limits on bytes, operations, streams and pings, and their flags. The same script runs against
 * Quorate and, if installed (see ETCD), a real etcd with the same identity, and the responses must match.
 *
 * covers: H2-10, H2-22, MV-01
 */
import assert from "node:assert/strict";
import { type ClientHttp2Session, connect, type IncomingHttpHeaders } from "node:http2";
import { after, before, describe, it } from "node:test";
import {
  type Init,
  PutRequest,
  PutResponse,
  type RequestOp,
  TxnRequest,
  TxnResponse,
  WatchRequest,
} from "@quorate/api/messages";
import type { RpcError } from "@quorate/rpc";
import { freePorts, ServerProcess, sleep } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";
import { Calls } from "./harness/rpc.ts";

const REQUEST_BYTES_MAX = 4096;
const TXN_OPS_MAX = 3;
const STREAMS_MAX = 4;
/** etcd accepts gRPC messages that exceed --max-request-bytes by this much. */
const MESSAGE_OVERHEAD_BYTES = 512 * 1024;
const FLAGS = [
  `--max-request-bytes=${REQUEST_BYTES_MAX}`,
  `--max-txn-ops=${TXN_OPS_MAX}`,
  `--max-concurrent-streams=${STREAMS_MAX}`,
  "--grpc-keepalive-min-time=200ms",
];

/**
 * Both servers use the same ports, because an entry's size depends on the member ID, which is derived from the URLs.
 */
const ports = await freePorts();
/** The longest value that each server accepted. These must be equal. */
const longestValues = new Map<string, number>();

function subject(name: string, start: () => Promise<ServerProcess>, skip: string | false): void {
  describe(`the limits of ${name}`, { skip, timeout: 300_000 }, () => {
    let server: ServerProcess;
    let calls: Calls;
    const sessions: ClientHttp2Session[] = [];

    before(async () => {
      server = await start();
      calls = new Calls(server.ports.client);
    });
    after(async () => {
      calls.close();
      for (const session of sessions) session.destroy();
      await server.dispose();
    });

    async function outcome(answer: Promise<unknown>): Promise<string> {
      return answer.then(
        () => "done",
        ({ code, message }: RpcError) => `${code} ${message}`,
      );
    }

    function put(valueBytes: number): Promise<string> {
      const request = { key: Buffer.from("k"), value: Buffer.alloc(valueBytes, "v") };
      return outcome(calls.unary("etcdserverpb.KV/Put", PutRequest, PutResponse, request));
    }

    function txn(request: Init<TxnRequest>): Promise<string> {
      return outcome(calls.unary("etcdserverpb.KV/Txn", TxnRequest, TxnResponse, request));
    }

    /** Opens a new connection. `ended` resolves with the server's reason for closing it. */
    function session(): { client: ClientHttp2Session; ended: Promise<string> } {
      const client = connect(`http://${server.endpoint}`);
      sessions.push(client);
      client.on("error", () => {});
      const ended = new Promise<string>((resolve) => {
        client.on("goaway", (code, _last, data) => resolve(`${code} ${data === undefined ? "" : Buffer.from(data)}`));
        client.on("close", () => resolve("closed"));
      });
      return { client, ended };
    }

    function openWatch(client: ClientHttp2Session): Promise<IncomingHttpHeaders> {
      const stream = client.request({
        ":method": "POST",
        ":path": "/etcdserverpb.Watch/Watch",
        "content-type": "application/grpc",
        te: "trailers",
      });
      stream.on("error", () => {});
      stream.resume();
      const bytes = WatchRequest.encode({ createRequest: { key: Buffer.from("k") } });
      const frame = Buffer.alloc(5 + bytes.length);
      frame.writeUInt32BE(bytes.length, 1);
      frame.set(bytes, 5);
      stream.write(frame);
      return new Promise((resolve) => stream.once("response", resolve));
    }

    /** Does not wait for the answer, which never comes if the server ends the session. */
    async function ping(client: ClientHttp2Session): Promise<void> {
      if (client.connecting) await new Promise((resolve) => client.once("connect", resolve));
      if (!client.destroyed) client.ping(() => {});
      await sleep(5);
    }

    it("the request size limit is exact to the byte", async () => {
      let fits = 0;
      let tooLarge = REQUEST_BYTES_MAX;
      while (tooLarge - fits > 1) {
        const middle = (fits + tooLarge) >> 1;
        const answer = await put(middle);
        if (answer === "done") fits = middle;
        else {
          assert.equal(answer, "3 etcdserver: request is too large");
          tooLarge = middle;
        }
      }
      longestValues.set(name, fits);
      assert.ok(fits > REQUEST_BYTES_MAX - 100 && fits < REQUEST_BYTES_MAX, `${fits}`);
    });

    it("a message beyond that is refused before it is read", async () => {
      const limit = REQUEST_BYTES_MAX + MESSAGE_OVERHEAD_BYTES;
      // Key and value with their tags and lengths.
      const head = 3 + 4;
      assert.equal(await put(limit - head), "3 etcdserver: request is too large");
      const message = `grpc: received message larger than max (${limit + 1} vs. ${limit})`;
      assert.equal(await put(limit - head + 1), `8 ${message}`);
    });

    it("the operation limit applies to each part of a txn, and includes nested operations", async () => {
      const op = (i: number): Init<RequestOp> => ({ requestRange: { key: Buffer.from(`k${i}`) } });
      const ops = (count: number): Init<RequestOp>[] => Array.from({ length: count }, (_, i) => op(i));
      const tooMany = "3 etcdserver: too many operations in txn request";
      assert.equal(await txn({ success: ops(TXN_OPS_MAX), failure: ops(TXN_OPS_MAX) }), "done");
      assert.equal(await txn({ success: ops(TXN_OPS_MAX + 1) }), tooMany);
      assert.equal(await txn({ failure: ops(TXN_OPS_MAX + 1) }), tooMany);
      const compare = Array.from({ length: TXN_OPS_MAX + 1 }, () => ({ key: Buffer.from("k"), createRevision: 0 }));
      assert.equal(await txn({ compare }), tooMany);
      const nested = (count: number): Init<RequestOp> => ({ requestTxn: { success: ops(count) } });
      assert.equal(await txn({ success: [nested(TXN_OPS_MAX - 1)] }), "done");
      assert.equal(await txn({ success: [nested(TXN_OPS_MAX)] }), tooMany);
    });

    it("the stream limit applies per connection", async () => {
      for (let i = 0; i < 2; i++) {
        const { client } = session();
        await new Promise((resolve) => client.once("remoteSettings", resolve));
        assert.equal(client.remoteSettings.maxConcurrentStreams, STREAMS_MAX);
        const opened = await Promise.all(Array.from({ length: STREAMS_MAX }, () => openWatch(client)));
        assert.ok(opened.every((headers) => Number(headers[":status"]) === 200));
        client.destroy();
      }
    });

    it("a client that pings without a stream, or too often, is disconnected with ENHANCE_YOUR_CALM", async () => {
      const idle = session();
      for (let i = 0; i < 10; i++) await ping(idle.client);
      assert.equal(await idle.ended, "11 too_many_pings");
      const busy = session();
      await openWatch(busy.client);
      for (let i = 0; i < 10; i++) await ping(busy.client);
      assert.equal(await busy.ended, "11 too_many_pings");
    });

    it("a client that pings at the permitted rate stays connected", async () => {
      const { client } = session();
      await openWatch(client);
      for (let i = 0; i < 6; i++) {
        // The pause begins at the answer, so that a stalled server does not read several pings at once.
        await new Promise((resolve) => client.ping(resolve));
        await sleep(230);
      }
      assert.equal(client.destroyed, false);
    });

    const isOld = name === "etcd" && without("etcd 3.5");
    it("a client API version that is not valid text is rejected", { skip: isOld }, async () => {
      const { client } = session();
      const stream = client.request({
        ":method": "POST",
        ":path": "/etcdserverpb.KV/Range",
        "content-type": "application/grpc",
        te: "trailers",
        "client-api-version": "\u00ff\u00fe",
      });
      stream.end(Buffer.from([0, 0, 0, 0, 3, 0x0a, 1, 0x6b]));
      const headers = await new Promise<IncomingHttpHeaders>((resolve, reject) => {
        stream.on("error", reject);
        stream.once("response", resolve);
        stream.resume();
      });
      assert.deepEqual(
        [headers["grpc-status"], headers["grpc-message"]],
        ["3", "etcdserver: invalid client api version"],
      );
    });
  });
}

subject("Quorate", () => ServerProcess.quorate({ flags: FLAGS, ports }), false);
subject("etcd", () => ServerProcess.etcd({ flags: FLAGS, ports }), without("etcd"));

it("both servers accept the same maximum request size", { skip: without("etcd") }, () => {
  assert.equal(longestValues.get("Quorate"), longestValues.get("etcd"));
});
