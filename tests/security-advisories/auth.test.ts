/**
 * Regression tests for etcd's security advisories about permissions. A member with auth enabled receives gRPC calls
 * from anonymous callers, users with and without roles, and root.
 */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { METHODS } from "@quorate/api";
import {
  AlarmRequest,
  AuthEnableRequest,
  AuthEnableResponse,
  AuthenticateRequest,
  AuthenticateResponse,
  AuthRoleAddRequest,
  AuthRoleAddResponse,
  AuthRoleGetRequest,
  AuthRoleGrantPermissionRequest,
  AuthRoleGrantPermissionResponse,
  AuthUserAddRequest,
  AuthUserAddResponse,
  AuthUserChangePasswordRequest,
  AuthUserChangePasswordResponse,
  AuthUserGetRequest,
  AuthUserGrantRoleRequest,
  AuthUserGrantRoleResponse,
  CampaignRequest,
  CompactionRequest,
  DeleteRangeRequest,
  DeleteRangeResponse,
  type Init,
  LeaderRequest,
  LeaseGrantRequest,
  LeaseGrantResponse,
  LeaseKeepAliveRequest,
  LeaseRevokeRequest,
  LeaseTimeToLiveRequest,
  LeaseTimeToLiveResponse,
  LockRequest,
  type MessageType,
  ProclaimRequest,
  PutRequest,
  PutResponse,
  RangeRequest,
  RangeResponse,
  ResignRequest,
  TxnRequest,
  TxnResponse,
  UnlockRequest,
  WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import type { RpcError } from "@quorate/rpc";
import { ServerProcess, sleep, until, WAIT_TIMEOUT_MS } from "../harness/processes.ts";
import { Calls } from "../harness/rpc.ts";

const READ = 0;
const WRITE = 1;
const READWRITE = 2;
const DENIED = "etcdserver: permission denied";
const NOBODY = "etcdserver: user name is empty";
const SECRETS = {
  root: "Root-Secret-6PqXw2",
  plain: "Plain-Secret-9ZkLm4",
  reader: "Reader-Secret-1VbTn8",
  writer: "Writer-Secret-3HdRs5",
  changed: "Changed-Secret-7JfYc0",
  wrong: "Wrong-Secret-5GwKe6",
} as const;
type User = "root" | "plain" | "reader" | "writer";

const WATCH = "/etcdserverpb.Watch/Watch";
const bytes = (text: string): Buffer => Buffer.from(text);

const server = await ServerProcess.quorate({ flags: ["--log-level=debug"] });
const calls = new Calls(server.ports.client);
after(async () => {
  calls.close();
  await server.dispose();
});

describe("advisories: auth", { timeout: 300_000 }, () => {
  const tokens = new Map<User, string>();
  /** A lease granted by root, with the key "secret" attached. */
  const LEASE = 77n;

  before(async () => {
    const auth = <Q extends object, R extends object>(
      name: string,
      q: MessageType<Q>,
      r: MessageType<R>,
      request: Init<Q>,
    ) => calls.unary(`etcdserverpb.Auth/${name}`, q, r, request);
    for (const name of ["root", "plain", "reader", "writer"] as const) {
      await auth("UserAdd", AuthUserAddRequest, AuthUserAddResponse, { name, password: SECRETS[name] });
    }
    // The reader reads r/, the writer writes w/ and may do both under b/.
    const grants: readonly (readonly [role: string, permType: number, key: string, end: string])[] = [
      ["reader", READ, "r/", "r0"],
      ["writer", WRITE, "w/", "w0"],
      ["writer", READWRITE, "b/", "b0"],
    ];
    for (const name of ["root", "reader", "writer"]) {
      await auth("RoleAdd", AuthRoleAddRequest, AuthRoleAddResponse, { name });
      await auth("UserGrantRole", AuthUserGrantRoleRequest, AuthUserGrantRoleResponse, { user: name, role: name });
    }
    for (const [name, permType, key, end] of grants) {
      await auth("RoleGrantPermission", AuthRoleGrantPermissionRequest, AuthRoleGrantPermissionResponse, {
        name,
        perm: { permType, key: bytes(key), rangeEnd: bytes(end) },
      });
    }
    await calls.unary("etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, LeaseGrantResponse, { ID: LEASE, TTL: 600 });
    for (const [key, lease] of [
      ["secret", LEASE],
      ["w/1", 0n],
      ["r/1", 0n],
      ["s", 0n],
    ] as const) {
      await calls.unary("etcdserverpb.KV/Put", PutRequest, PutResponse, { key: bytes(key), value: bytes("v"), lease });
    }
    await auth("AuthEnable", AuthEnableRequest, AuthEnableResponse, {});
    for (const name of ["root", "plain", "reader", "writer"] as const)
      tokens.set(name, await logIn(name, SECRETS[name]));
  });

  async function logIn(name: string, password: string): Promise<string> {
    const method = "etcdserverpb.Auth/Authenticate";
    const { token } = await calls.unary(method, AuthenticateRequest, AuthenticateResponse, { name, password });
    return token;
  }

  function as(user: User | null): { metadata: [string, string][] } {
    return { metadata: user === null ? [] : [["token", tokens.get(user)!]] };
  }

  /** "done", or the error's text. */
  async function outcome<Q extends object>(
    user: User | null,
    method: string,
    type: MessageType<Q>,
    request: Init<Q>,
  ): Promise<string> {
    return probe(user, `/${method}`, type.encode(request));
  }

  /**
   * Calls any unary or streaming method and returns its first response or error. A rejected watch counts as an error.
   */
  function probe(user: User | null, path: string, request: Uint8Array): Promise<string> {
    return new Promise((resolve) => {
      const call = calls.client.stream(path, as(user), {
        message: (_call, buffer, start, end) => {
          let said = "done";
          if (path === WATCH) {
            const { cancelReason } = WatchResponse.decode(buffer, start, end);
            if (cancelReason !== "") said = cancelReason.replace(/^rpc error: code = \w+ desc = /, "");
          }
          resolve(said);
          call.cancel();
        },
        ended: (_call, error: RpcError | null) => resolve(error?.message ?? "done"),
      });
      call.send(request, 0, request.length);
      // A campaign or lock call that blocks has passed authorization.
      if (path !== WATCH) call.halfClose();
    });
  }

  // covers: SA-20
  it("CVE-2026-33413: every restricted method rejects anonymous callers and users without roles", async () => {
    const secret = { key: bytes("secret") };
    const requestPut = { ...secret, value: bytes("x") };
    const leaderKey = { name: bytes("e"), key: bytes("secret"), rev: 1, lease: LEASE };
    type Need = "nothing" | "a name" | "the keys" | "root";
    const encoded = <Q extends object>(type: MessageType<Q>, request: Init<Q>): Uint8Array => type.encode(request);
    const empty = new Uint8Array(0);
    const needs: Readonly<Record<string, readonly [Need, Uint8Array]>> = {
      "etcdserverpb.KV/Range": ["the keys", encoded(RangeRequest, secret)],
      "etcdserverpb.KV/RangeStream": ["the keys", encoded(RangeRequest, secret)],
      "etcdserverpb.KV/Put": ["the keys", encoded(PutRequest, requestPut)],
      "etcdserverpb.KV/DeleteRange": ["the keys", encoded(DeleteRangeRequest, secret)],
      "etcdserverpb.KV/Txn": ["the keys", encoded(TxnRequest, { success: [{ requestPut }] })],
      "etcdserverpb.KV/Compact": ["root", encoded(CompactionRequest, { revision: 1 })],
      "etcdserverpb.Watch/Watch": ["the keys", encoded(WatchRequest, { createRequest: secret })],
      "etcdserverpb.Lease/LeaseGrant": ["a name", encoded(LeaseGrantRequest, { TTL: 60 })],
      "etcdserverpb.Lease/LeaseRevoke": ["the keys", encoded(LeaseRevokeRequest, { ID: LEASE })],
      "etcdserverpb.Lease/LeaseKeepAlive": ["the keys", encoded(LeaseKeepAliveRequest, { ID: LEASE })],
      "etcdserverpb.Lease/LeaseTimeToLive": ["the keys", encoded(LeaseTimeToLiveRequest, { ID: LEASE, keys: true })],
      "etcdserverpb.Lease/LeaseLeases": ["the keys", empty],
      "etcdserverpb.Cluster/MemberAdd": ["root", empty],
      "etcdserverpb.Cluster/MemberRemove": ["root", empty],
      "etcdserverpb.Cluster/MemberUpdate": ["root", empty],
      "etcdserverpb.Cluster/MemberList": ["a name", empty],
      "etcdserverpb.Cluster/MemberPromote": ["root", empty],
      "etcdserverpb.Maintenance/Alarm": ["root", encoded(AlarmRequest, { action: 1, alarm: 1 })],
      "etcdserverpb.Maintenance/Status": ["a name", empty],
      "etcdserverpb.Maintenance/Defragment": ["root", empty],
      "etcdserverpb.Maintenance/Hash": ["root", empty],
      "etcdserverpb.Maintenance/HashKV": ["root", empty],
      "etcdserverpb.Maintenance/Snapshot": ["root", empty],
      "etcdserverpb.Maintenance/MoveLeader": ["root", empty],
      "etcdserverpb.Maintenance/Downgrade": ["root", empty],
      "etcdserverpb.Auth/AuthEnable": ["root", empty],
      "etcdserverpb.Auth/AuthDisable": ["root", empty],
      "etcdserverpb.Auth/AuthStatus": ["nothing", empty],
      "etcdserverpb.Auth/Authenticate": ["nothing", empty],
      "etcdserverpb.Auth/UserAdd": ["root", encoded(AuthUserAddRequest, { name: "n", password: "p" })],
      "etcdserverpb.Auth/UserGet": ["root", encoded(AuthUserGetRequest, { name: "root" })],
      "etcdserverpb.Auth/UserList": ["root", empty],
      "etcdserverpb.Auth/UserDelete": ["root", empty],
      "etcdserverpb.Auth/UserChangePassword": [
        "root",
        encoded(AuthUserChangePasswordRequest, { name: "root", password: "p" }),
      ],
      "etcdserverpb.Auth/UserGrantRole": ["root", encoded(AuthUserGrantRoleRequest, { user: "plain", role: "root" })],
      "etcdserverpb.Auth/UserRevokeRole": ["root", empty],
      "etcdserverpb.Auth/RoleAdd": ["root", encoded(AuthRoleAddRequest, { name: "n" })],
      "etcdserverpb.Auth/RoleGet": ["root", encoded(AuthRoleGetRequest, { role: "root" })],
      "etcdserverpb.Auth/RoleList": ["root", empty],
      "etcdserverpb.Auth/RoleDelete": ["root", empty],
      "etcdserverpb.Auth/RoleGrantPermission": [
        "root",
        encoded(AuthRoleGrantPermissionRequest, { name: "reader", perm: { ...secret, permType: READWRITE } }),
      ],
      "etcdserverpb.Auth/RoleRevokePermission": ["root", empty],
      "v3lockpb.Lock/Lock": ["the keys", encoded(LockRequest, { name: bytes("secret") })],
      "v3lockpb.Lock/Unlock": ["the keys", encoded(UnlockRequest, secret)],
      "v3electionpb.Election/Campaign": ["the keys", encoded(CampaignRequest, { name: bytes("secret") })],
      "v3electionpb.Election/Proclaim": ["the keys", encoded(ProclaimRequest, { leader: leaderKey })],
      "v3electionpb.Election/Leader": ["the keys", encoded(LeaderRequest, { name: bytes("secret") })],
      "v3electionpb.Election/Observe": ["the keys", encoded(LeaderRequest, { name: bytes("secret") })],
      "v3electionpb.Election/Resign": ["the keys", encoded(ResignRequest, { leader: leaderKey })],
      "grpc.health.v1.Health/Check": ["nothing", empty],
      "grpc.health.v1.Health/Watch": ["nothing", empty],
      "grpc.health.v1.Health/List": ["nothing", empty],
    };
    const served = METHODS.map(({ path }) => path.slice(1)).sort();
    assert.deepEqual(Object.keys(needs).sort(), served, "a method that is missing here asks for nobody knows what");
    for (const [method, [need, request]] of Object.entries(needs)) {
      const byNobody = await probe(null, `/${method}`, request);
      if (/^unknown method/.test(byNobody)) continue;
      const byPlain = await probe("plain", `/${method}`, request);
      if (need === "nothing") {
        for (const said of [byNobody, byPlain]) assert.ok(said !== NOBODY && said !== DENIED, `${method}: ${said}`);
      } else {
        assert.equal(byNobody, NOBODY, `${method} by nobody`);
        if (need === "a name") assert.equal(byPlain, "done", `${method} by a user`);
        else assert.equal(byPlain, DENIED, `${method} by a user without roles`);
      }
    }
    // None of the rejected calls had any effect.
    assert.equal(await outcome("root", "etcdserverpb.KV/Txn", TxnRequest, {}), "done");
    const { ID, TTL, keys } = await calls.unary(
      "etcdserverpb.Lease/LeaseTimeToLive",
      LeaseTimeToLiveRequest,
      LeaseTimeToLiveResponse,
      { ID: LEASE, keys: true },
      as("root"),
    );
    assert.deepEqual([ID, TTL > 0, keys.map(String)], [LEASE, true, ["secret"]]);
  });

  // covers: SA-19
  it("CVE-2023-32082: the keys of a lease are shown only to a user who may read them all", async () => {
    const method = "etcdserverpb.Lease/LeaseTimeToLive";
    for (const user of ["plain", "reader", "writer"] as const) {
      assert.equal(await outcome(user, method, LeaseTimeToLiveRequest, { ID: LEASE, keys: true }), DENIED);
    }
    assert.equal(await outcome("root", method, LeaseTimeToLiveRequest, { ID: LEASE, keys: true }), "done");
  });

  // covers: SA-21
  it("CVE-2026-33343: an operation nested in a txn needs the permissions it would need alone, at every depth and in both branches", async () => {
    const ops = {
      range: { requestRange: { key: bytes("secret") } },
      put: { requestPut: { key: bytes("secret"), value: bytes("x") } },
      deletion: { requestDeleteRange: { key: bytes("secret") } },
    };
    const compare = [{ key: bytes("secret"), createRevision: 0 }];
    const nested = (inner: Init<TxnRequest>, depth: number, branch: "success" | "failure"): Init<TxnRequest> =>
      depth === 0 ? inner : { [branch]: [{ requestTxn: nested(inner, depth - 1, branch) }] };
    for (let depth = 0; depth <= 8; depth++) {
      for (const branch of ["success", "failure"] as const) {
        for (const [what, op] of Object.entries(ops)) {
          const request = nested({ [branch]: [op] } as Init<TxnRequest>, depth, branch);
          const said = await outcome("writer", "etcdserverpb.KV/Txn", TxnRequest, request);
          assert.equal(said, DENIED, `${what} in ${branch} at depth ${depth}`);
        }
        const said = await outcome("writer", "etcdserverpb.KV/Txn", TxnRequest, nested({ compare }, depth, branch));
        assert.equal(said, DENIED, `compare at depth ${depth}`);
      }
    }
    const allowed = nested({ success: [{ requestPut: { key: bytes("b/1"), value: bytes("x") } }] }, 4, "success");
    assert.equal(await outcome("writer", "etcdserverpb.KV/Txn", TxnRequest, allowed), "done");
  });

  // covers: SA-22
  it("CVE-2026-44283: a put with prev_kv or a lease needs the permissions for these too, alone and in a txn", async () => {
    const refused = [
      { key: bytes("w/1"), value: bytes("x"), prevKv: true },
      // Renewing or revoking the lease also affects its other keys.
      { key: bytes("w/1"), value: bytes("x"), lease: LEASE },
      { key: bytes("b/1"), value: bytes("x"), lease: LEASE },
    ];
    const allowed = [
      { key: bytes("w/1"), value: bytes("x") },
      { key: bytes("b/1"), value: bytes("x"), prevKv: true },
    ];
    for (const [puts, expected] of [
      [refused, DENIED],
      [allowed, "done"],
    ] as const) {
      for (const requestPut of puts) {
        assert.equal(await outcome("writer", "etcdserverpb.KV/Put", PutRequest, requestPut), expected);
        const txn = { success: [{ requestPut }] };
        assert.equal(await outcome("writer", "etcdserverpb.KV/Txn", TxnRequest, txn), expected);
        const deep = { failure: [{ requestTxn: txn }] };
        assert.equal(await outcome("writer", "etcdserverpb.KV/Txn", TxnRequest, deep), expected);
      }
    }
    const deletion = { key: bytes("w/1"), prevKv: true };
    assert.equal(await outcome("writer", "etcdserverpb.KV/DeleteRange", DeleteRangeRequest, deletion), DENIED);
    assert.equal(
      await outcome("writer", "etcdserverpb.KV/Txn", TxnRequest, { success: [{ requestDeleteRange: deletion }] }),
      DENIED,
    );
  });

  // covers: SA-25
  it("CVE-2026-73499: a watch is authorized like a range of the same keys, even if it is open-ended", async () => {
    const ranges: readonly (readonly [key: string, end: string])[] = [
      ["r/1", ""],
      ["r/", "r0"],
      ["r/1", "r/2"],
      ["r/1", "\0"],
      ["r/", "\0"],
      ["\0", "\0"],
      ["r/", "r1"],
      ["r", "r0"],
      ["q", "r/5"],
      ["secret", ""],
      ["s", "\0"],
    ];
    for (const user of ["reader", "writer", "plain", "root"] as const) {
      for (const [key, end] of ranges) {
        const range = { key: bytes(key), rangeEnd: bytes(end) };
        const asRange = await outcome(user, "etcdserverpb.KV/Range", RangeRequest, range);
        const asWatch = await outcome(user, "etcdserverpb.Watch/Watch", WatchRequest, { createRequest: range });
        const words = `${user} from ${JSON.stringify(key)} to ${JSON.stringify(end)}`;
        assert.equal(asWatch, asRange, words);
        assert.equal(
          asRange,
          user === "root" || (user === "reader" && /^r\/\S*,(|r0|r\/2)$/.test(`${key},${end}`)) ? "done" : DENIED,
          words,
        );
      }
    }
  });

  // covers: AU-12
  it("etcd#23024: a range end that is sent although it is empty selects only the permitted key", async () => {
    // Our encoders omit an empty field, so these requests are put together from its tag and length.
    const EMPTY_RANGE_END = Uint8Array.of(0x12, 0);
    const SUCCESS = 2;
    const REQUEST_RANGE = 1;
    const REQUEST_DELETE_RANGE = 3;
    const withEmptyEnd = (key: string) => Buffer.concat([RangeRequest.encode({ key: bytes(key) }), EMPTY_RANGE_END]);
    const field = (number: number, body: Uint8Array) => Buffer.from([(number << 3) | 2, body.length, ...body]);
    const send = <R extends object>(user: User, method: string, request: Uint8Array, type: MessageType<R>) =>
      new Promise<R>((resolve, reject) => {
        calls.client.unary(`/etcdserverpb.KV/${method}`, request, as(user), (error, response) => {
          if (error !== null) reject(error);
          else resolve(type.decode(response!, 0, response!.length));
        });
      });
    const keysOf = ({ kvs }: RangeResponse) => kvs.map(({ key }) => Buffer.from(key).toString());

    // "s" and "secret" follow "r/1", and all keys follow "b/absent".
    const read = withEmptyEnd("r/1");
    const deletion = withEmptyEnd("b/absent");
    assert.deepEqual(keysOf(await send("reader", "Range", read, RangeResponse)), ["r/1"]);
    assert.equal((await send("writer", "DeleteRange", deletion, DeleteRangeResponse)).deleted, 0);

    const readTxn = await send("reader", "Txn", field(SUCCESS, field(REQUEST_RANGE, read)), TxnResponse);
    assert.deepEqual(keysOf(readTxn.responses[0]!.responseRange!), ["r/1"]);

    const deleteTxn = await send("writer", "Txn", field(SUCCESS, field(REQUEST_DELETE_RANGE, deletion)), TxnResponse);
    assert.equal(deleteTxn.responses[0]!.responseDeleteRange!.deleted, 0);

    // A compare of "b/absent" alone finds version 0. One of all keys from there on would not.
    const COMPARE = 1;
    const EMPTY_COMPARE_END = Uint8Array.of(0x82, 0x04, 0);
    const compare = Buffer.concat([field(3, bytes("b/absent")), Uint8Array.of(0x20, 0), EMPTY_COMPARE_END]);
    assert.equal((await send("writer", "Txn", field(COMPARE, compare), TxnResponse)).succeeded, true);

    const body = JSON.stringify({ key: btoa("r/1"), range_end: "" });
    const headers = { authorization: tokens.get("reader")! };
    const viaJson = await fetch(`http://${server.endpoint}/v3/kv/range`, { method: "POST", headers, body });
    assert.equal(((await viaJson.json()) as { count: string }).count, "1");
  });

  // covers: SA-08
  it("CVE-2020-15115: nobody logs in with an empty password, and hashes are never cheap", async () => {
    const add = { name: "empty", password: "" };
    await outcome("root", "etcdserverpb.Auth/UserAdd", AuthUserAddRequest, add);
    await assert.rejects(logIn("empty", ""));
    await assert.rejects(logIn("empty", "x"));
    const cheap = await ServerProcess.quorate({ flags: ["--bcrypt-cost=1"], waitUntilReady: false });
    await until("it is refused, or said to be ignored", () => /bcrypt/.test(cheap.log));
    await cheap.dispose();
  });

  /** The log lines about failed log-ins. */
  function failures(since: number): string[] {
    return server.log
      .slice(since)
      .split("\n")
      .filter((line) => /"level":"warn".*authenticat/.test(line));
  }

  // covers: SA-15
  it("GHSA-vjg6-93fv-qv64: the log output names the user of a failed login, and does not report a successful one as failed", async () => {
    await outcome("root", "etcdserverpb.Auth/UserAdd", AuthUserAddRequest, {
      name: "by-certificate",
      options: { noPassword: true },
    });
    for (const [name, password, isGood] of [
      ["reader", SECRETS.reader, true],
      ["reader", SECRETS.wrong, false],
      ["no-such-user", SECRETS.wrong, false],
      ["by-certificate", SECRETS.wrong, false],
      ["by-certificate", "", false],
    ] as const) {
      const since = server.log.length;
      await (isGood ? logIn(name, password) : assert.rejects(logIn(name, password)));
      const deadline = Date.now() + WAIT_TIMEOUT_MS;
      while (!isGood && failures(since).length === 0 && Date.now() < deadline) await sleep(10);
      const said = failures(since);
      assert.equal(said.length, isGood ? 0 : 1, `${name}: ${said.join("\n")}`);
      for (const line of said) assert.ok(line.includes(`"${name}"`), line);
    }
  });

  /** Returns everything that the member stores or outputs, by source. */
  async function everything(): Promise<Map<string, Buffer>> {
    const found = new Map<string, Buffer>([["log", Buffer.from(server.log)]]);
    for (const path of ["/metrics", "/debug/vars", "/debug/requests", "/debug/pprof/", "/health", "/version"]) {
      const answer = await fetch(`http://${server.endpoint}${path}`);
      found.set(path, Buffer.from(await answer.arrayBuffer()));
    }
    for (const file of readdirSync(server.directory, { recursive: true, withFileTypes: true })) {
      if (file.isFile()) found.set(file.name, readFileSync(join(file.parentPath, file.name)));
    }
    return found;
  }

  async function assertNoSecrets(): Promise<void> {
    for (const [where, content] of await everything()) {
      for (const [whose, secret] of Object.entries(SECRETS)) {
        assert.equal(content.includes(secret), false, `the password of ${whose} is in ${where}`);
        assert.equal(content.includes(Buffer.from(secret).toString("base64")), false, `${whose} in ${where}`);
      }
    }
  }

  // covers: SA-12
  it("GHSA-528j-9r78-wffx: no plaintext password reaches the disk, whether it is set, correct or wrong", async () => {
    await logIn("root", SECRETS.root);
    await assert.rejects(logIn("reader", SECRETS.wrong));
    await calls.unary(
      "etcdserverpb.Auth/UserChangePassword",
      AuthUserChangePasswordRequest,
      AuthUserChangePasswordResponse,
      { name: "plain", password: SECRETS.changed },
      as("root"),
    );
    tokens.set("plain", await logIn("plain", SECRETS.changed));
    // What was applied is flushed within a tenth of a second.
    await sleep(300);
    await assertNoSecrets();
  });

  // covers: SA-17
  it("CVE-2021-28235: no log, trace, metric or debug page shows a password or a token", async () => {
    await assertNoSecrets();
    for (const [where, content] of await everything()) {
      for (const token of tokens.values()) {
        // The Raft entry that assigned a token contains it, but no output may.
        if (where === "log" || where.startsWith("/")) assert.equal(content.includes(token), false, where);
      }
    }
  });
});
