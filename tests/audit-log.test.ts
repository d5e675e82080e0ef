/**
 * Runs every method on every front end as every kind of caller, at a voter and at an observer, and expects exactly one
 * correct audit line for each request. The methods come from the API's table, so a new method is covered at once.
 */
import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, statSync } from "node:fs";
import { connect, constants } from "node:http2";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import type { ConnectionOptions } from "node:tls";
import { METHODS_BY_PATH, type MethodRow } from "@quorate/api";
import { freePort } from "@quorate/local-cluster/free-ports";
import { VERSIONS } from "@quorate/membership";
import { CertificateMaker } from "../packages/host/src/testing/certificates.ts";
import { FrontEnds, type Seen } from "./audit-log/front-ends.ts";
import { type Line, linesOf, linesUpTo } from "./audit-log/lines.ts";
import { freePorts, runQuorate, ServerProcess, until } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";

/** Every value and password holds this text, which must appear in no line. */
const SECRET = "s3cr3t";
const LEASE = 0x77n;
const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const [key, rangeEnd, value] = [bytes("app/k"), bytes("app/l"), bytes(SECRET)];
const RANGE = { key: "app/k", range_end: "app/l" };
const ELECTION = { key: "app/vote/", range_end: "app/vote0" };
const leader = { name: bytes("app/old"), key: bytes("app/old/1"), rev: 1, lease: LEASE };
const nameOf = ({ path }: MethodRow): string => path.slice(path.lastIndexOf(".") + 1);
const ROWS = new Map([...METHODS_BY_PATH.values()].map((row) => [nameOf(row), row]));

/** A request for each method that takes arguments, and the fields of its line. `n` makes a name unique. */
function sampleOf(method: string, n: number): readonly [request: object, fields: Line] {
  const queue = { key: `app/${n}/`, range_end: `app/${n}0`, lease: "77" };
  const samples: Readonly<Record<string, readonly [object, Line]>> = {
    "KV/Range": [{ key, rangeEnd }, RANGE],
    "KV/RangeStream": [{ key, rangeEnd }, RANGE],
    "KV/Put": [{ key, value }, { key: "app/k" }],
    "KV/DeleteRange": [{ key, rangeEnd, prevKv: true }, RANGE],
    "KV/Txn": [
      { compare: [{ key, target: 3, value: bytes(`other ${SECRET}`) }], failure: [{ requestPut: { key, value } }] },
      {},
    ],
    "KV/Compact": [{ revision: 1e9 }, { compact_revision: 1e9 }],
    "Watch/Watch": [{ createRequest: { key, rangeEnd } }, RANGE],
    "Lease/LeaseGrant": [{ ID: BigInt(0x1000 + n), TTL: 900 }, { lease: (0x1000 + n).toString(16) }],
    "Lease/LeaseRevoke": [{ ID: 0x78n }, { lease: "78" }],
    "Lease/LeaseKeepAlive": [{ ID: LEASE }, { lease: "77" }],
    "Lease/LeaseTimeToLive": [{ ID: LEASE }, { lease: "77" }],
    "Cluster/MemberAdd": [{ peerURLs: [`ftp://u:${SECRET}@127.0.0.1:1`] }, { peer_urls: ["ftp://127.0.0.1:1"] }],
    "Cluster/MemberRemove": [{ ID: 0xabn }, { member_id: "ab" }],
    "Cluster/MemberUpdate": [{ ID: 0xabn }, { member_id: "ab" }],
    "Cluster/MemberPromote": [{ ID: 0xabn }, { member_id: "ab" }],
    "Maintenance/Alarm": [
      { action: 2, alarm: 1 },
      { action: "DEACTIVATE", alarm: "NOSPACE" },
    ],
    "Maintenance/MoveLeader": [{ targetID: 0xabn }, { member_id: "ab" }],
    "Auth/Authenticate": [{ name: "alice", password: `wrong ${SECRET}` }, { name: "alice" }],
    "Auth/UserAdd": [{ name: "temp", password: SECRET }, { name: "temp" }],
    "Auth/UserGet": [{ name: "root" }, { name: "root" }],
    "Auth/UserDelete": [{ name: "temp" }, { name: "temp" }],
    "Auth/UserChangePassword": [{ name: "nobody", hashedPassword: SECRET }, { name: "nobody" }],
    "Auth/UserGrantRole": [
      { user: "nobody", role: "app" },
      { name: "nobody", role: "app" },
    ],
    "Auth/UserRevokeRole": [
      { name: "nobody", role: "app" },
      { name: "nobody", role: "app" },
    ],
    "Auth/RoleAdd": [{ name: "temp" }, { role: "temp" }],
    "Auth/RoleGet": [{ role: "temp" }, { role: "temp" }],
    "Auth/RoleDelete": [{ role: "temp" }, { role: "temp" }],
    "Auth/RoleGrantPermission": [
      { name: "temp", perm: { permType: 1, key, rangeEnd } },
      { ...RANGE, permission: "WRITE" },
    ],
    "Auth/RoleRevokePermission": [
      { role: "temp", key, rangeEnd },
      { ...RANGE, role: "temp" },
    ],
    "Lock/Lock": [{ name: bytes(`app/${n}`), lease: LEASE }, queue],
    "Lock/Unlock": [{ key }, { key: "app/k" }],
    "Election/Campaign": [{ name: bytes(`app/${n}`), lease: LEASE, value }, queue],
    "Election/Proclaim": [{ leader, value }, { key: "app/old/1" }],
    "Election/Resign": [{ leader }, { key: "app/old/1" }],
    "Election/Leader": [{ name: bytes("app/vote") }, ELECTION],
    "Election/Observe": [{ name: bytes("app/vote") }, ELECTION],
    "History/Versions": [{ key }, { key: "app/k" }],
  };
  return samples[method] ?? [{}, {}];
}

/** The requests that a member serves under /kv/: the method, the URL, the RPC that it stands for, and its keys. */
const KEY_REQUESTS: readonly (readonly [string, string, string, Line])[] = [
  ["PUT", "/kv/app/k", "KV/Put", { key: "app/k" }],
  ["GET", "/kv/app/k", "KV/Range", { key: "app/k" }],
  ["HEAD", "/kv/app/k?max-age=60", "KV/Range", { key: "app/k" }],
  ["GET", "/kv/app/?list&values", "KV/Range", { key: "app/", range_end: "app0" }],
  ["GET", "/kv/app/k?history", "History/Versions", { key: "app/k" }],
  ["GET", "/kv/app/?watch", "Watch/Watch", { key: "app/", range_end: "app0" }],
  ["GET", "/kv/app/k?wait&revision=1", "Watch/Watch", { key: "app/k" }],
  ["PUT", "/kv/app/k?ttl=900", "KV/Put", { key: "app/k" }],
  ["DELETE", "/kv/app/k", "KV/DeleteRange", { key: "app/k" }],
];

const DENIAL = /permission denied|invalid auth token|user name is empty|authentication failed|CommonName of client/;

interface Caller {
  readonly label: string;
  readonly user: string | null;
  readonly auth?: "token" | "certificate";
}

const CALLERS: readonly Caller[] = [
  { label: "anonymous", user: null },
  { label: "invalid token", user: null, auth: "token" },
  { label: "user", user: "alice", auth: "token" },
  { label: "user without permissions", user: "mallory", auth: "token" },
  { label: "certificate", user: "carol", auth: "certificate" },
  { label: "root", user: "root", auth: "token" },
];

/** A member, its clients, and the lines that its audit log must have. */
class AuditedMember {
  readonly server: ServerProcess;
  readonly path: string;
  readonly plain: FrontEnds;
  readonly secure: FrontEnds;
  readonly tlsPort: number;
  #expected: (readonly [what: string, line: Line])[] = [];
  /** The number of lines that have been checked. */
  #checked = 0;

  constructor(server: ServerProcess, path: string, tlsPort: number, tls: ConnectionOptions) {
    this.server = server;
    this.path = path;
    this.tlsPort = tlsPort;
    this.plain = new FrontEnds(server.ports.client);
    this.secure = new FrontEnds(tlsPort, tls);
  }

  expect(what: string, line: Line): void {
    this.#expected.push([what, line]);
  }

  /** Returns the lines since the last call. A denied put of a unique key marks their end. */
  async newLines(): Promise<Line[]> {
    const mark = `mark/${this.#checked}`;
    await this.plain.http("PUT", `/kv/${mark}`, { origin: "http://localhost:1" });
    const lines = await linesUpTo(this.path, mark);
    const start = this.#checked;
    this.#checked = lines.findIndex((line) => line.key === mark) + 1;
    // The observer may open its replication stream again at any time.
    return lines.slice(start, this.#checked - 1).filter(({ method }) => method !== "POST /members/observe");
  }

  /** Asserts that the new lines are exactly the expected ones, in order, in every expected field. */
  async check(): Promise<void> {
    const lines = await this.newLines();
    const expected = this.#expected.splice(0);
    for (const [i, [what, wanted]] of expected.entries()) {
      const line = lines[i] ?? {};
      const found = Object.fromEntries(Object.keys(wanted).map((name) => [name, line[name]]));
      assert.deepEqual(found, wanted, `${what}: ${JSON.stringify(line)} is not ${JSON.stringify(wanted)}`);
      assert.match(String(line.address), /^127\.0\.0\.1:\d+$/, what);
      assert.match(String(line.time), /^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$/, what);
      assert.equal(line.member, this.server.name);
      assert.equal(typeof line.revision, line.outcome === "ok" && line.via !== "peer" ? "number" : "undefined", what);
    }
    assert.deepEqual(lines.slice(expected.length), []);
  }
}

describe("the audit log", { skip: without("openssl"), timeout: 300_000 }, () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-audit-"));
  const file = (name: string): string => join(directory, name);
  const members: AuditedMember[] = [];
  const tokens = new Map<string | null, string>([[null, `${SECRET}.1`]]);
  const allTokens: string[] = [];
  const certificate = { name: "carol", serial: "c0de" };
  let count = 0;

  const tlsOf = (name: string): ConnectionOptions => ({
    ca: readFileSync(file("ca.crt")),
    cert: readFileSync(file(`${name}.crt`)),
    key: readFileSync(file(`${name}.key`)),
  });

  const asObserver = (voter: ServerProcess) => ({ cluster: [voter], environment: { ETCD_ROOT_PASSWORD: SECRET } });

  async function start(name: string, voter: ServerProcess | null): Promise<AuditedMember> {
    const [ports, tlsPort] = [await freePorts(), await freePort()];
    const flags = [
      `--listen-client-urls=http://127.0.0.1:${ports.client},https://127.0.0.1:${tlsPort}`,
      ...[`--cert-file=${file("server.crt")}`, `--key-file=${file("server.key")}`],
      ...[`--trusted-ca-file=${file("ca.crt")}`, "--client-cert-auth", "--anonymous-reader=reader"],
      ...[`--audit-log=${file(`${name}.log`)}`, "--audit-log-reads", "--unsafe-no-fsync", "--enable-pprof"],
      ...(voter === null ? [] : ["--observer"]),
    ];
    const server = await ServerProcess.quorate({ name, ports, flags, ...(voter && asObserver(voter)) });
    const member = new AuditedMember(server, file(`${name}.log`), tlsPort, tlsOf("carol"));
    members.push(member);
    return member;
  }

  /** Makes a call that must succeed, and expects its line. */
  async function prepare(at: AuditedMember, method: string, request: object, fields: Line = {}): Promise<Seen> {
    const seen = await at.plain.grpc(ROWS.get(method)!, request);
    assert.equal(seen.error, null, method);
    at.expect(method, { method, outcome: "ok", ...fields });
    return seen;
  }

  async function enableAuth(at: AuditedMember): Promise<void> {
    await prepare(at, "Auth/AuthEnable", {}, { user: null, kind: "admin" });
    for (const user of ["root", "alice", "mallory"]) {
      const line = { user, auth: "password", kind: "login" };
      const { token } = await prepare(at, "Auth/Authenticate", { name: user, password: SECRET }, line);
      tokens.set(user, token!);
      allTokens.push(token!);
    }
  }

  before(async () => {
    const maker = new CertificateMaker(directory);
    for (const name of ["ca", "other"]) maker.ca(name);
    maker.certificate("server", { names: "IP:127.0.0.1" });
    maker.certificate("carol", { serial: 0xc0de });
    maker.certificate("stranger", { ca: "other" });
    const voter = await start("voter", null);
    const observer = await start("observer", voter.server);
    // The observer's password has created root and enabled authentication, which the tests do themselves.
    for (const words of [`--user=root:${SECRET} auth disable`, "user delete root"])
      assert.equal((await runQuorate(["ctl", `--endpoints=${voter.server.endpoint}`, ...words.split(" ")])).code, 0);
    await Promise.all([voter.newLines(), observer.newLines()]);
    await prepare(voter, "Auth/RoleAdd", { name: "app" });
    const perm = { permType: 2, key: bytes("app/"), rangeEnd: bytes("app0") };
    await prepare(voter, "Auth/RoleGrantPermission", { name: "app", perm });
    for (const [user, role] of Object.entries({
      root: "root",
      alice: "app",
      carol: "app",
      reader: "app",
      mallory: null,
    })) {
      await prepare(voter, "Auth/UserAdd", { name: user, password: SECRET });
      if (role !== null) await prepare(voter, "Auth/UserGrantRole", { user, role });
    }
    await prepare(voter, "Lease/LeaseGrant", { ID: LEASE, TTL: 900 });
    await prepare(voter, "Election/Campaign", { name: bytes("app/vote"), lease: LEASE, value });
  });

  after(async () => {
    for (const { plain, secure, server } of members) {
      plain[Symbol.dispose]();
      secure[Symbol.dispose]();
      await server.dispose();
    }
    rmSync(directory, { recursive: true });
  });

  it("names the certificate while auth is off", async () => {
    const [voter] = members as [AuditedMember];
    const { revision } = await voter.secure.grpc(ROWS.get("KV/Put")!, { key, value });
    voter.expect("put", { user: null, certificate, key: "app/k", outcome: "ok", revision });
    await enableAuth(voter);
    await voter.check();
  });

  async function call(
    at: AuditedMember,
    via: "grpc" | "json" | "websocket",
    row: MethodRow,
    caller: Caller,
  ): Promise<void> {
    const method = nameOf(row);
    const what = `${method} by ${via} as ${caller.label}`;
    const [request, fields] = sampleOf(method, count++);
    const client = caller.auth === "certificate" ? at.secure : at.plain;
    const token = caller.auth === "token" ? tokens.get(caller.user) : undefined;
    const seen = await (via === "grpc" ? client.grpc(row, request, token) : client[via](row.http[0]!, request, token));
    const outcome = seen.error === null ? "ok" : DENIAL.test(seen.error) ? "denied" : "failed";
    // As in etcd, the JSON API rejects a certificate that has a name, before it reads the request.
    const isRead = via === "grpc" || caller.auth !== "certificate";
    const user = isRead && row.permission !== "none" ? caller.user : null;
    const mustBeDenied =
      row.permission === "root"
        ? user !== "root"
        : row.permission === "keys" && !/^(root|alice|carol)$/.test(`${user}`);
    if (mustBeDenied) assert.equal(outcome, "denied", what);
    if (user === "root") assert.notEqual(outcome, "denied", what);
    const ops = [
      { op: "put", key: "app/k", ...(outcome !== "ok" && { branch: "failure" }) },
      { op: "compare", key: "app/k" },
    ];
    at.expect(what, {
      user,
      auth: user === null ? undefined : caller.auth,
      certificate: caller.auth === "certificate" ? certificate : undefined,
      via: isRead ? via : "json",
      method,
      ...(isRead && fields),
      ...(isRead && method === "KV/Txn" && { ops }),
      outcome,
      ...(outcome === "ok" && seen.revision > 0 && { revision: seen.revision }),
    });
    // An observer forwards a promotion to the leader's peer port, where any holder of a peer certificate may ask too.
    if (method === "Cluster/MemberPromote" && user === "root" && at !== members[0]) {
      members[0]!.expect(what, { via: "peer", method: "POST /members/promote/", outcome: "failed" });
    }
    if (method === "Auth/AuthDisable" && outcome === "ok") await enableAuth(at);
  }

  async function callByUrl(at: AuditedMember, caller: Caller, usesPassword: boolean): Promise<void> {
    const password = caller.user === null ? `wrong ${SECRET}` : SECRET;
    const basic = `Basic ${btoa(`${caller.user ?? "alice"}:${password}`)}`;
    const headers =
      caller.auth === "token" ? { authorization: usesPassword ? basic : `Bearer ${tokens.get(caller.user)}` } : {};
    await at.plain.grpc(ROWS.get("KV/Put")!, { key, value }, tokens.get("root"));
    at.expect("the key is there", { method: "KV/Put", outcome: "ok" });
    for (const [verb, url, method, keys] of KEY_REQUESTS) {
      const what = `${verb} ${url} as ${caller.label}`;
      const { status, revision } = await (caller.auth === "certificate" ? at.secure : at.plain).http(
        verb,
        url,
        headers,
        SECRET,
      );
      const isReader = caller.auth === undefined && verb !== "PUT" && verb !== "DELETE";
      const user = isReader ? "reader" : caller.user;
      const isAllowed = user !== null && user !== "mallory";
      assert.equal(status < 400, isAllowed, `${what}: ${status}`);
      at.expect(what, {
        user,
        auth: isReader ? "anonymous-reader" : user === null ? undefined : usesPassword ? "password" : caller.auth,
        certificate: caller.auth === "certificate" ? certificate : undefined,
        via: "kv",
        method,
        range_end: undefined,
        ...keys,
        ...(usesPassword && user === null && { name: "alice" }),
        status,
        outcome: isAllowed ? "ok" : "denied",
        ...(isAllowed && revision > 0 && !url.includes("wait") && { revision }),
      });
    }
  }

  for (const [i, place] of ["a voter", "an observer"].entries()) {
    for (const via of ["grpc", "json", "websocket"] as const) {
      it(`has one line for every method and caller, by ${via} at ${place}`, async () => {
        for (const row of ROWS.values()) {
          if (via === "grpc" || row.http.length > 0)
            for (const caller of CALLERS) await call(members[i]!, via, row, caller);
        }
        for (const member of members) await member.check();
      });
    }

    it(`has one line for every request under /kv/, at ${place}`, async () => {
      for (const caller of CALLERS) {
        await callByUrl(members[i]!, caller, false);
        if (caller.auth === "token") await callByUrl(members[i]!, caller, true);
      }
      const { revision } = await members[i]!.plain.http("GET", "/kv/app/missing");
      members[i]!.expect("a missing key", { status: 404, outcome: "ok", revision });
      for (const member of members) await member.check();
    });

    it(`has one line for every request of the console and the other endpoints, at ${place}`, async () => {
      const at = members[i]!;
      for (const { label, user, auth } of CALLERS) {
        const client = auth === "certificate" ? at.secure : at.plain;
        const headers = auth === "token" ? { authorization: tokens.get(user)! } : {};
        const common = { certificate: auth === "certificate" ? certificate : undefined };
        const named = auth === "token" ? user : null;
        await client.http("GET", "/ui/cluster.json", headers);
        const report = { via: "console", method: "GET /ui/cluster.json", user: named };
        at.expect(label, { ...common, ...report, outcome: named === null ? "denied" : "ok" });
        await client.json("/ui/log-in", { name: user ?? SECRET, password: SECRET });
        const login = user === null ? { name: null, outcome: "denied" } : { outcome: "ok" };
        at.expect(label, { ...common, via: "console", method: "Auth/Authenticate", kind: "login", user, ...login });
        for (const path of ["/health", "/version", "/readyz", "/debug/vars", "/debug/pprof/cmdline"]) {
          const { status } = await client.http("GET", `${path}?token=${SECRET}`, headers);
          const kind = path.startsWith("/debug") ? "admin" : "read";
          at.expect(label, {
            ...common,
            via: "http",
            method: `GET ${path}`,
            kind,
            user: null,
            status,
            outcome: status === 200 ? "ok" : "failed",
          });
        }
        await client.http("OPTIONS", "/ui/log-in", headers);
        at.expect(label, { ...common, method: "OPTIONS /ui/", kind: "read" });
        await client.http("GET", `/${SECRET}`, headers);
        at.expect(label, { ...common, method: "GET (other)", status: 404, outcome: "failed" });
      }
      for (const member of members) await member.check();
    });
  }

  it("has one line for malformed JSON, over HTTP and on a WebSocket", async () => {
    const [voter] = members as [AuditedMember];
    const malformed = `{"key": ${SECRET}}`;
    await voter.plain.http("POST", "/v3/kv/put", {}, malformed);
    voter.expect("HTTP", { via: "json", method: "KV/Put", status: 400, outcome: "failed" });
    await voter.plain.websocket("/v3/kv/put", malformed);
    voter.expect("WebSocket", { via: "websocket", method: "KV/Put", status: undefined, outcome: "failed" });
    await voter.check();
  });

  it("says whether a conditional write took effect", async () => {
    const [voter] = members as [AuditedMember];
    const send = async (verb: string, condition: object, status: number, fields: Line = {}): Promise<number> => {
      const headers = { authorization: `Bearer ${tokens.get("root")}`, ...condition };
      const seen = await voter.plain.http(verb, "/kv/app/conditional", headers, verb === "PUT" ? SECRET : "");
      const result = status === 412 ? { outcome: "failed" } : { outcome: "ok", revision: seen.revision };
      voter.expect(`${verb} ${JSON.stringify(condition)}`, { status, ...result, ...fields });
      return seen.revision;
    };
    const created = await send("PUT", { "if-none-match": "*" }, 201);
    await send("PUT", { "if-none-match": "*" }, 412);
    const changed = await send("PUT", { "if-match": `"${created}"` }, 204);
    for (const verb of ["PUT", "DELETE"]) await send(verb, { "if-match": `"${created}"` }, 412);
    await send("DELETE", { "if-match": `"${changed}"` }, 204, { deleted: 1 });
    await voter.check();
  });

  it("has a line for each denial before any method", async () => {
    const [voter] = members as [AuditedMember];
    await voter.plain.http("POST", "/v3/kv/put", { origin: "http://localhost:1" }, "{}");
    voter.expect("origin", { via: "json", method: "KV/Put", status: 403, outcome: "denied" });
    const rebound = await voter.plain.http("GET", "/kv/app/k", { host: "page.test", origin: "http://page.test" });
    voter.expect("host", { via: "kv", key: "app/k", status: rebound.status, outcome: "denied" });
    for (const name of ["stranger", null]) {
      using client = new FrontEnds(voter.tlsPort, name === null ? { ca: tlsOf("carol").ca } : tlsOf(name));
      assert.equal((await client.http("GET", "/kv/app/k")).status, 403);
      const presented = name === null ? undefined : { name, serial: "01" };
      voter.expect(`${name}`, { via: "tls", method: "TLS/Handshake", certificate: presented, outcome: "denied" });
    }
    using peer = new FrontEnds(voter.server.ports.peer);
    await peer.http("GET", "/members");
    await peer.http("GET", "/members", { origin: "http://localhost:1" });
    voter.expect("peer", { via: "peer", method: "GET /members", status: 403, outcome: "denied" });
    await voter.check();
  });

  it("has an observer's replication stream, and a download of the database from the peer port", async () => {
    const [voter] = members as [AuditedMember];
    assert.ok(
      linesOf(voter.path).some(({ method, outcome }) => method === "POST /members/observe" && outcome === "ok"),
    );
    const url = `http://127.0.0.1:${voter.server.ports.peer}/members`;
    const clusterId = (await fetch(url)).headers.get("x-etcd-cluster-id")!;
    const headers = {
      "x-etcd-cluster-id": clusterId,
      "x-server-from": "0",
      "x-quorate-least-index": "0",
      "x-server-version": VERSIONS.etcd,
      "x-min-cluster-version": VERSIONS.minCluster,
    };
    await (await fetch(`${url}/database`, { method: "POST", headers })).arrayBuffer();
    voter.expect("no password", { via: "peer", method: "POST /members/database", outcome: "denied" });

    Object.assign(headers, { "x-quorate-root-password": btoa(SECRET) });
    await (await fetch(`${url}/database`, { method: "POST", headers })).arrayBuffer();
    voter.expect("download", { via: "peer", kind: "admin", method: "POST /members/database", outcome: "ok" });
    await voter.check();
  });

  it("keeps keys as data, and has an unknown outcome for a write whose client hangs up", async () => {
    const [voter] = members as [AuditedMember];
    const root = tokens.get("root")!;
    const text = 'app/"}\n{"forged":\r\u001b[2J\u007f\u009b\u2028\u202e\\é😀';
    await voter.plain.grpc(ROWS.get("KV/Put")!, { key: bytes(text) }, root);
    voter.expect("text", { key: text });
    await voter.plain.grpc(ROWS.get("KV/Put")!, { key: Uint8Array.of(0xff, 0x0a) }, root);
    voter.expect("binary", { key: undefined, key_base64: "/wo=" });
    const waiter = new FrontEnds(voter.server.ports.client);
    await voter.plain.grpc(ROWS.get("Lease/LeaseGrant")!, { ID: 0x79n, TTL: 900 }, root);
    voter.expect("grant", { lease: "79" });
    await voter.check();
    void waiter.grpc(ROWS.get("Election/Campaign")!, { name: bytes("app/vote"), lease: 0x79n }, root);
    const isQueued = async (): Promise<boolean> =>
      (await members[1]!.plain.http("GET", "/kv/app/vote/79")).status === 200;
    await until("the candidate is queued", isQueued);
    waiter[Symbol.dispose]();
    await until("the line is written", () => linesOf(voter.path).some(({ lease, key }) => lease === "79" && key));
    voter.expect("campaign", { user: "root", ...ELECTION, outcome: "unknown" });
    await voter.check();
  });

  it("has the user and outcome of a write whose client hangs up during its login", async () => {
    const [voter] = members as [AuditedMember];
    // This hash of the password has the cost 9, so that a login takes long enough to hang up during it.
    const hashedPassword = btoa("$2b$09$OQiedE3QKBJ4TDnJFC22Z.NaFOy.kvSG.eGJ0elZCzuFjn74N2vHy");
    await voter.plain.grpc(ROWS.get("Auth/UserChangePassword")!, { name: "carol", hashedPassword }, tokens.get("root"));
    await voter.newLines();
    const session = connect(`http://127.0.0.1:${voter.server.ports.client}`);
    await once(session, "connect");
    for (const [password, line] of [
      [`wrong ${SECRET}`, { user: null, name: "carol", outcome: "denied" }],
      [SECRET, { user: "carol", outcome: "ok" }],
    ] as const) {
      const key = `app/${line.outcome}`;
      const authorization = `Basic ${btoa(`carol:${password}`)}`;
      const stream = session.request({ ":method": "DELETE", ":path": `/kv/${key}`, authorization });
      await new Promise((resolve) => session.ping(resolve));
      stream.close(constants.NGHTTP2_CANCEL);
      await linesUpTo(voter.path, key);
      voter.expect(key, { key, ...line });
    }
    session.destroy();
    await voter.check();
  });

  it("is private, is printable ASCII, and holds no value, password or token", async () => {
    for (const { path, server } of members.toReversed()) {
      await server.kill("SIGTERM");
      const text = readFileSync(path, "latin1");
      assert.equal(statSync(path).mode & 0o777, 0o600);
      assert.doesNotMatch(text, /[^ -~\n]/);
      for (const secret of [SECRET, btoa(SECRET), "$2a$", "$2b$", ...allTokens])
        assert.ok(!text.includes(secret), secret);
      assert.equal(linesOf(path).at(-1)!.method, "AuditLog/Stop");
    }
  });
});
