/**
 * Keys as plain URLs, as people use them: with curl, on a real member, with and without TLS. What each request means in detail is
 * tested in packages/server/src/web/key-urls.test.ts.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { Cluster, methods, readEndpoints } from "@quorate/client/cluster";
import { nodePlatform } from "@quorate/client/machine";
import { CertificateMaker } from "../packages/host/src/testing/certificates.ts";
import { ServerProcess } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";

interface Answer {
  readonly status: number;
  readonly body: Buffer;
  /** The number of request body bytes that curl has sent. */
  readonly uploadedBytes: number;
}

/** Runs curl with these arguments, and `input` as its standard input. */
function curl(args: readonly string[], input: string | Buffer = ""): Promise<Answer> {
  const report = ["--write-out", "%{stderr}%{http_code} %{size_upload}"];
  const child = spawn("curl", ["--silent", "--show-error", "--max-time", "60", ...report, ...args]);
  const body: Buffer[] = [];
  let told = "";
  child.stdout.on("data", (piece: Buffer) => body.push(piece));
  child.stderr.setEncoding("utf8").on("data", (piece: string) => {
    told += piece;
  });
  // curl may exit without reading its input.
  child.stdin.on("error", () => {}).end(input);
  return new Promise((resolve, reject) => {
    child.once("close", (code) => {
      const match = /^(\d+) (\d+)$/.exec(told);
      if (code !== 0 || match === null) return reject(new Error(`curl ${args.join(" ")} ended with ${code}: ${told}`));
      resolve({ status: Number(match[1]), uploadedBytes: Number(match[2]), body: Buffer.concat(body) });
    });
  });
}

let server: ServerProcess;
let keys: string;
before(async () => {
  server = await ServerProcess.quorate({ flags: ["--max-request-bytes=3000000"] });
  keys = `${server.endpoint}/kv`;
});
after(() => server.dispose());

it("a key is created, read and deleted with fetch", async () => {
  const url = `http://${keys}/app/greeting`;
  assert.equal((await fetch(url, { method: "PUT", body: "hello" })).status, 201);
  assert.equal(await (await fetch(url)).text(), "hello");
  assert.equal((await fetch(url, { method: "DELETE" })).status, 204);
  assert.equal((await fetch(url)).status, 404);
});

describe("with curl", { skip: without("curl", "openssl") }, () => {
  const made = new CertificateMaker(mkdtempSync(join(tmpdir(), "quorate-keys-")));

  before(() => {
    made.ca("ca");
    made.certificate("server", { serial: 1, names: "IP:127.0.0.1", usage: "serverAuth" });
    made.certificate("alice", { serial: 2, usage: "clientAuth" });
    made.certificate("nameless", { serial: 3, usage: "clientAuth", commonName: "" });
  });
  after(() => rmSync(made.directory, { recursive: true, force: true }));

  it("a request is counted in the metrics as the RPCs that it makes", async () => {
    const countOf = async (method: string): Promise<number> => {
      const { body } = await curl([`${server.endpoint}/metrics`]);
      const line = new RegExp(`^grpc_server_handled_total\\{grpc_code="OK",grpc_method="${method}",.*\\} (\\d+)$`, "m");
      return Number(line.exec(body.toString())![1]);
    };
    const before = [await countOf("Put"), await countOf("Range")];
    await curl(["-T", "-", `${keys}/counted`], "1");
    await curl([`${keys}/counted`]);
    assert.deepEqual([await countOf("Put"), await countOf("Range")], [before[0]! + 1, before[1]! + 1]);
  });

  it("a binary file is returned unchanged, in full and in ranges", async () => {
    const bytes = Buffer.from(Uint8Array.from({ length: 2_500_000 }, (_, i) => (i * i) >> 3));
    const file = join(made.directory, "file");
    writeFileSync(file, bytes);
    for (const args of [
      ["-T", file],
      ["-T", "-"],
      ["-X", "PUT", "--data-binary", `@${file}`],
    ]) {
      assert.match(`${(await curl([...args, `${keys}/file`], bytes)).status}`, /^20[14]$/);
      assert.ok((await curl([`${keys}/file`])).body.equals(bytes));
    }
    const part = await curl(["-r", "100-199", `${keys}/file`]);
    assert.deepEqual([part.status, part.body.equals(bytes.subarray(100, 200))], [206, true]);
  });

  it("a file that is too large is refused before it is sent", async () => {
    const file = join(made.directory, "large");
    writeFileSync(file, Buffer.alloc(4_000_000));
    const { status, uploadedBytes } = await curl(["--expect100-timeout", "60", "-T", file, `${keys}/large`]);
    assert.deepEqual([status, uploadedBytes], [413, 0]);
    assert.equal((await curl(["-T", "-", `${keys}/large`], Buffer.alloc(4_000_000))).status, 413);
  });

  it("the ETag of a value permits one change", async () => {
    const put = async (value: string, tag: string): Promise<number> =>
      (await curl(["-T", "-", "-H", tag, `${keys}/shared`], value)).status;
    assert.equal(await put("1", "If-None-Match: *"), 201);
    const etag = /^etag: "(\d+)"/m.exec(`${(await curl(["--head", `${keys}/shared`])).body}`)![1];
    const outcomes = await Promise.all(["2", "3", "4"].map((value) => put(value, `If-Match: "${etag}"`)));
    assert.deepEqual(outcomes.sort(), [204, 412, 412]);
  });

  it("the path is the key, whatever URL parsers do to paths", async () => {
    const put = (path: string, ...flags: string[]): Promise<Answer> => curl([...flags, "-T", "-", keys + path], path);
    await put("/a/../b", "--path-as-is");
    assert.equal(`${(await curl([`${keys}/a%2F..%2Fb`])).body}`, "/a/../b");
    assert.equal((await curl([`${keys}/a/../b`])).status, 404, "curl asks for b");
    await put("//registry");
    assert.equal(`${(await curl([`${keys}/%2Fregistry`])).body}`, "//registry");
  });

  it("users authenticate with a password, a token or a certificate", async () => {
    const api = async (path: string, request: object): Promise<string> => {
      const { status, body } = await curl(["-d", JSON.stringify(request), `${server.endpoint}/v3/auth/${path}`]);
      assert.equal(status, 200, `${path}: ${body}`);
      return body.toString();
    };
    await api("user/add", { name: "root", password: "secret" });
    await api("user/grant", { user: "root", role: "root" });
    await api("role/add", { name: "reader" });
    const perm = { key: btoa("shared"), permType: "READ" };
    await api("role/grant", { name: "reader", perm });
    await api("user/add", { name: "alice", password: "wonder:land" });
    await api("user/grant", { user: "alice", role: "reader" });
    await api("enable", {});
    const statusOf = async (...args: readonly string[]): Promise<number> =>
      (await curl([...args, `${keys}/shared`])).status;
    assert.equal(await statusOf(), 401);
    assert.equal(await statusOf("-u", "alice:wonder:land"), 200);
    assert.equal(await statusOf("-u", "alice:wonder"), 401);
    assert.equal(await statusOf("-u", "alice:wonder:land", "-X", "DELETE"), 403);
    const { token } = JSON.parse(await api("authenticate", { name: "root", password: "secret" })) as { token: string };
    assert.equal(await statusOf("-H", `Authorization: Bearer ${token}`), 200);

    // The same member with certificates: it keeps its users.
    const { directory, ports } = server;
    await server.kill("SIGTERM");
    const secure = `https://${server.endpoint}`;
    const again = await ServerProcess.quorate({
      directory,
      ports,
      flags: [
        ...[`--listen-client-urls=${secure},http://${server.endpoint}`, `--advertise-client-urls=${secure}`],
        ...[`--cert-file=${made.path("server")}`, `--key-file=${made.path("server", "key")}`],
        ...[`--trusted-ca-file=${made.path("ca")}`, "--client-cert-auth"],
      ],
    });
    try {
      const shown = ["--cacert", made.path("ca"), "--cert", made.path("alice"), "--key", made.path("alice", "key")];
      const read = await curl([...shown, "--http1.1", `${secure}/kv/shared`]);
      assert.equal(read.status, 200);
      const denied = await curl([...shown, "--http1.1", "-X", "DELETE", `${secure}/kv/shared`]);
      assert.match(`${denied.body}`, /"alice" may not delete \/kv\/shared/);
      // A certificate without a common name is accepted but identifies no user. As in etcd, that suffices for calls
      // that need no permissions.
      const tls = { ca: made.path("ca"), cert: made.path("nameless"), key: made.path("nameless", "key") };
      const nameless = ["--cacert", tls.ca, "--cert", tls.cert, "--key", tls.key];
      assert.equal((await curl([...nameless, `${secure}/kv/shared`])).status, 401);
      const options = { endpoints: readEndpoints(secure), user: null, discovers: false, timeoutMs: 30_000 };
      const cluster = new Cluster(nodePlatform(tls), options);
      assert.equal((await cluster.call(methods.memberList, {})).members.length, 1);
      await assert.rejects(cluster.call(methods.range, { key: Buffer.from("shared") }), /permission denied/);
      cluster.close();
      // TLS alerts are often lost.
      const withServers = ["--cert", made.path("server"), "--key", made.path("server", "key")];
      for (const version of ["--http1.1", "--http2"]) {
        const asked = await curl([version, "--cacert", made.path("ca"), "-T", "-", `${secure}/kv/shared`], "2");
        assert.match(`${asked.status} ${asked.body}`, /^403 this server asks for a client certificate; .* --cert FILE/);
        const refused = await curl([version, "--cacert", made.path("ca"), ...withServers, `${secure}/kv/shared`]);
        assert.match(`${refused.status} ${refused.body}`, /^403 certificate refused: .* incompatible key usage$/m);
      }
    } finally {
      await again.dispose();
    }
  });
});
