/**
 * Auth in a mixed cluster of two Quorate members and one etcd: all must interpret each other's Raft entries
 * identically, including tokens. Needs etcd 3.6 or newer (set ETCD to its path).
 */
import assert from "node:assert/strict";
import { after, before, describe, it } from "node:test";
import {
  AuthenticateRequest,
  AuthenticateResponse,
  AuthStatusRequest,
  AuthStatusResponse,
  DeleteRangeRequest,
  DeleteRangeResponse,
  HashKVRequest,
  HashKVResponse,
  type Init,
  type MessageType,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  TxnRequest,
  TxnResponse,
} from "@quorate/api/messages";
import { RpcError } from "@quorate/rpc";
import { allocateMembers, runQuorate, ServerProcess } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";
import { Calls } from "./harness/rpc.ts";
import { Etcdctl } from "./harness/third-party-clients.ts";

describe("auth in one cluster with etcd", { skip: without("etcd 3.6", "etcdctl"), timeout: 300_000 }, () => {
  const servers: ServerProcess[] = [];
  const calls: Calls[] = [];
  const ctls: Etcdctl[] = [];

  before(async () => {
    const cluster = await allocateMembers(3);
    for (const [i, seat] of cluster.entries()) {
      const flags = ["--initial-cluster-token=auth-beside-etcd"];
      const options = { ...seat, cluster, flags, waitUntilReady: false };
      servers.push(await (i === 2 ? ServerProcess.etcd(options) : ServerProcess.quorate(options)));
    }
    for (const server of servers) {
      await server.untilReady();
      calls.push(new Calls(server.ports.client));
      ctls.push(new Etcdctl(server.endpoint));
    }
  });
  after(async () => {
    for (const each of calls) each.close();
    for (const server of servers) await server.dispose();
  });

  async function ask<Request extends object, Response extends object>(
    member: number,
    method: string,
    requestType: MessageType<Request>,
    responseType: MessageType<Response>,
    request: Init<Request>,
    token: string | null,
  ): Promise<Response> {
    const metadata = token === null ? [] : ([["token", token]] as const);
    return calls[member]!.unary(`etcdserverpb.${method}`, requestType, responseType, request, { metadata });
  }

  async function logIn(member: number, name: string): Promise<string> {
    const request = { name, password: name };
    return (await ask(member, "Auth/Authenticate", AuthenticateRequest, AuthenticateResponse, request, null)).token;
  }

  it("auth changes made on any member take effect on all members", async () => {
    const [one, two, etcd] = ctls as [Etcdctl, Etcdctl, Etcdctl];
    await one.ok(["user", "add", "root:root"]);
    await etcd.ok(["user", "grant-role", "root", "root"]);
    await etcd.ok(["user", "add", "u:u"]);
    await two.ok(["role", "add", "r"]);
    await etcd.ok(["role", "grant-permission", "r", "readwrite", "a", "c"]);
    await one.ok(["role", "grant-permission", "r", "read", "c", "e"]);
    await two.ok(["user", "grant-role", "u", "r"]);
    await etcd.ok(["auth", "enable"]);
    const root = await logIn(0, "root");
    for (const member of [0, 1, 2]) {
      const said = await ask(member, "Auth/AuthStatus", AuthStatusRequest, AuthStatusResponse, {}, root);
      assert.deepEqual([said.enabled, said.authRevision], [true, 8]);
    }
  });

  it("a token from any member is valid on all members, and all authorize requests identically", async () => {
    const key = (text: string): Buffer => Buffer.from(text);
    const attempts: ((member: number, token: string) => Promise<unknown>)[] = [
      (m, t) => ask(m, "KV/Range", RangeRequest, RangeResponse, { key: key("a"), rangeEnd: key("e") }, t),
      (m, t) => ask(m, "KV/Range", RangeRequest, RangeResponse, { key: key("a"), rangeEnd: key("f") }, t),
      (m, t) => ask(m, "KV/Range", RangeRequest, RangeResponse, { key: key("a"), rangeEnd: key("\0") }, t),
      (m, t) => ask(m, "KV/Put", PutRequest, PutResponse, { key: key("b") }, t),
      (m, t) => ask(m, "KV/Put", PutRequest, PutResponse, { key: key("c") }, t),
      (m, t) => ask(m, "KV/DeleteRange", DeleteRangeRequest, DeleteRangeResponse, { key: key("b") }, t),
      (m, t) => {
        const success = [{ requestPut: { key: key("b") } }];
        return ask(m, "KV/Txn", TxnRequest, TxnResponse, { success, compare: [{ key: key("d") }] } as never, t);
      },
      (m, t) => {
        const failure = [{ requestPut: { key: key("d") } }];
        return ask(m, "KV/Txn", TxnRequest, TxnResponse, { failure } as never, t);
      },
    ];
    const denied = "etcdserver: permission denied";
    const expected = ["", denied, denied, "", denied, "", "", denied];
    for (const from of [0, 1, 2]) {
      const token = await logIn(from, "u");
      for (const member of [0, 1, 2]) {
        const outcomes: string[] = [];
        for (const attempt of attempts) {
          const outcome = await attempt(member, token).then(
            () => "",
            (error: unknown) => {
              if (!(error instanceof RpcError)) throw error;
              return error.message;
            },
          );
          outcomes.push(outcome);
        }
        assert.deepEqual(outcomes, expected, `token of m${from} on m${member}`);
      }
    }
    const root = await logIn(2, "root");
    const hashes = new Set<number>();
    for (const member of [0, 1, 2]) {
      const { header } = await ask(member, "KV/Range", RangeRequest, RangeResponse, { key: key("a") }, root);
      const request = { revision: header!.revision };
      hashes.add((await ask(member, "Maintenance/HashKV", HashKVRequest, HashKVResponse, request, root)).hash);
    }
    assert.equal(hashes.size, 1, "nobody applied what another refused");
  });

  it("revision metadata does not affect the hashes, and for a write through etcd has only the user and the request", async () => {
    const token = await logIn(0, "u");
    const key = Buffer.from("a/stamped");
    await ask(0, "KV/Put", PutRequest, PutResponse, { key, value: Buffer.from("v") }, token);
    const { revision } = (await ask(2, "KV/DeleteRange", DeleteRangeRequest, DeleteRangeResponse, { key }, token))
      .header!;
    const quorate = async (members: number[], words: string): Promise<string> => {
      const end = await runQuorate([
        ...words.split(" "),
        "--user=root:root",
        "--command-timeout=60s",
        `--endpoints=${members.map((member) => servers[member]!.endpoint)}`,
      ]);
      assert.equal(end.code, 0, end.stderr);
      return end.stdout;
    };
    const ours = await quorate([2, 1], "history a/stamped");
    assert.match(
      ours,
      /\n\d+ +unknown +u +unknown +delete +deleted\n\d+ +[\d-]+ [\d:]+ +u +127.0.0.1 +put +created +v\n$/,
    );
    // The etcd member has no revision metadata, but serves everything else.
    assert.match(
      await quorate([2], "history a/stamped"),
      /\n\d+( +unknown){4} +deleted\n\d+( +unknown){4} +created +v\n$/,
    );
    assert.match(await quorate([2], `undelete a/ --since ${revision} --yes`), /Put back 1 key/);
    const root = await logIn(0, "root");
    const hashes = new Set<number>();
    for (const member of [0, 1, 2]) {
      // The read waits until the member has the last write.
      await ask(member, "KV/Range", RangeRequest, RangeResponse, { key }, root);
      hashes.add(
        (await ask(member, "Maintenance/HashKV", HashKVRequest, HashKVResponse, { revision: revision + 1 }, root)).hash,
      );
    }
    assert.equal(hashes.size, 1);
  });

  it("a password change on etcd invalidates the user's tokens on Quorate", async () => {
    const token = await logIn(0, "u");
    const request = { key: Buffer.from("a") };
    await ask(1, "KV/Range", RangeRequest, RangeResponse, request, token);
    await ctls[2]!.ok(["--user=root:root", "user", "passwd", "u", "--interactive=false"], "new\n");
    for (const member of [0, 1, 2]) {
      const asked = ask(member, "KV/Range", RangeRequest, RangeResponse, request, token);
      await assert.rejects(asked, /invalid auth token/, `on m${member}`);
    }
  });
});
