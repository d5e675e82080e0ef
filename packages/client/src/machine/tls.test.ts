import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import type { AddressInfo, Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { createServer, type Server, type TlsOptions as ServerOptions } from "node:tls";
import {
  alternativeNames,
  type BuiltCertificate,
  basicConstraints,
  buildCertificate,
  type CertificateParts,
  extendedKeyUsage,
  rsaKey,
} from "@quorate/certificates/testing";
import { ManualTime } from "@quorate/platform/testing";
import { type Method, RpcServer } from "@quorate/rpc";
import { without } from "../../../../tests/harness/programs.ts";
import { CertificateMaker } from "../../../host/src/testing/certificates.ts";
import { authStatus, put } from "../cluster/rpc-methods.ts";
import { type ConnectOptions, connect } from "../connect.ts";
import { nodePlatform, type TlsOptions } from "./node-platform.ts";

describe("TLS", { skip: without("openssl") }, () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-client-tls-"));
  const certificates = new CertificateMaker(directory);
  const servers: Server[] = [];
  const file = (name: string): Buffer => readFileSync(join(directory, name));

  before(() => {
    certificates.ca("ca");
    certificates.ca("other");
    certificates.certificate("member", { names: "IP:127.0.0.1" });
    certificates.certificate("elsewhere", { names: "DNS:elsewhere.test", serial: 2 });
    certificates.certificate("old", { names: "IP:127.0.0.1", isExpired: true, serial: 3 });
    certificates.certificate("app", { serial: 4 });
  });
  after(() => {
    for (const server of servers) server.close();
    rmSync(directory, { recursive: true });
  });

  /** Starts a member that accepts puts, and returns its port. */
  async function member(certificate: string, options: ServerOptions = {}): Promise<number> {
    const time = new ManualTime();
    const answer = put.response.encode({ header: { revision: 2 } });
    const accepts: Method = { kind: "unary", handle: (call) => call.respond(answer, 0, answer.length) };
    const methods = new Map([authStatus, put].map(({ path }) => [path, accepts]));
    const rpc = new RpcServer({ methods, clock: time, timers: time });
    const own = { cert: file(`${certificate}.crt`), key: file(`${certificate}.key`), ALPNProtocols: ["h2"] };
    const server = createServer({ ...own, ...options }, (socket: Socket) => {
      rpc.accept(socket);
    });
    servers.push(server);
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    return (server.address() as AddressInfo).port;
  }

  async function write(port: number, options: ConnectOptions): Promise<void> {
    await using store = connect(`https://127.0.0.1:${port}`, { timeout: "1h", ...options });
    await store.put("a", "b");
  }

  test("certificates are accepted in the forms in which people save them", async () => {
    const port = await member("member");
    const ca = file("ca.crt").toString();
    const saved: [string, TlsOptions["ca"]][] = [
      ["bytes", file("ca.crt")],
      ["path", join(directory, "ca.crt")],
      ["Windows line ends, and a mark at the beginning", `\ufeff${ca.replaceAll("\n", "\r\n")}`],
      ["UTF-16", Buffer.from(`\ufeff${ca}`, "utf16le")],
      ["several in one file", `${file("other.crt")}${ca}`],
      ["several files", [file("other.crt"), ca]],
    ];
    for (const [name, authority] of saved) {
      await assert.doesNotReject(write(port, { tls: { ca: authority } }), name);
    }
  });

  test("a certificate problem fails the call immediately, with the reason", async () => {
    const ca = file("ca.crt");
    const wrong: [certificate: string, tls: TlsOptions, message: RegExp][] = [
      ["member", {}, /unknown authority; pass it as tls\.ca/],
      ["member", { ca: file("other.crt") }, /unknown authority; pass it as tls\.ca/],
      ["elsewhere", { ca }, /for another name; tls\.serverName/],
      ["old", { ca }, /certificate has expired/],
    ];
    for (const [certificate, tls, message] of wrong) {
      await assert.rejects(write(await member(certificate), { tls }), { retryable: false, message });
    }
    await write(await member("elsewhere"), { tls: { ca, serverName: "elsewhere.test" } });
    await write(await member("old"), { tls: { insecureSkipVerify: true } });
  });

  test("a server without a valid certificate receives neither password nor request", async () => {
    const heard: string[] = [];
    for (const maxVersion of ["TLSv1.2", "TLSv1.3"] as const) {
      const own = { cert: file("member.crt"), key: file("member.key"), ALPNProtocols: ["h2"], maxVersion };
      const impostor = createServer(own, (socket) => {
        socket.on("data", (bytes) => heard.push(bytes.toString("latin1")));
      });
      impostor.on("tlsClientError", () => {});
      servers.push(impostor);
      await new Promise<void>((resolve) => impostor.listen(0, "127.0.0.1", resolve));
      const isOver = new Promise((resolve) => impostor.once("connection", (socket) => socket.once("close", resolve)));
      const { port } = impostor.address() as AddressInfo;
      const options = { user: "root", password: "secret", tls: { ca: file("other.crt") } } as const;
      await assert.rejects(write(port, options), /unknown authority/);
      await isOver;
    }
    assert.deepEqual(heard, []);
  });

  test("members' certificates are verified as etcdctl verifies them", async () => {
    const build = (name: string, parts: Partial<CertificateParts> = {}): BuiltCertificate =>
      buildCertificate({ name, extensions: [alternativeNames("IP:7f000001", "DNS:*.internal")], ...parts });
    const root = buildCertificate({ name: "root", extensions: [basicConstraints(true)] });
    const issuing = buildCertificate({ name: "issuing", by: root, extensions: [basicConstraints(true)] });
    const pinned = build("pinned", { by: root });
    const anyPurpose = [alternativeNames("IP:7f000001"), extendedKeyUsage("any")];
    const cases: [what: string, shown: BuiltCertificate, ca: BuiltCertificate, serverName?: string][] = [
      ["an issuing authority alone", build("leaf", { by: issuing }), issuing],
      ["the member's own certificate", pinned, pinned],
      ["for any purpose", build("leaf", { by: root, extensions: anyPurpose }), root],
      ["*.internal", build("leaf", { by: root }), root, "a.internal"],
      ["RSA of 1024 bits", build("leaf", { by: root, key: rsaKey(1024) }), root],
    ];
    // OpenSSL serves a short key only at a lower security level. Bun's BoringSSL has no levels.
    const lenient = process.versions.bun === undefined ? { ciphers: "DEFAULT@SECLEVEL=1" } : {};
    for (const [what, shown, ca, serverName] of cases) {
      const port = await member("member", { cert: shown.pem, key: shown.keyPem, ...lenient });
      await assert.doesNotReject(write(port, { tls: { ca: ca.pem, serverName } }), what);
      const elsewhere = write(port, { tls: { ca: ca.pem, serverName: "a.b.internal" } });
      await assert.rejects(elsewhere, /for another name/, what);
    }
  });

  test("a client presents its certificate to a member that requests one", async () => {
    const ca = file("ca.crt");
    const port = await member("member", { ca, requestCert: true, rejectUnauthorized: true });
    await write(port, { tls: { ca, cert: join(directory, "app.crt"), key: join(directory, "app.key") } });
    await assert.rejects(write(port, { tls: { ca } }), /asks for a client's certificate/);
  });

  test("a renewed certificate is used for the next connection", async () => {
    const port = await member("member");
    const path = join(directory, "renewed.crt");
    writeFileSync(path, file("ca.crt"));
    const platform = nodePlatform({ ca: path });
    writeFileSync(path, file("other.crt"));
    const [endpoint] = [{ url: "", isSecure: true, host: "127.0.0.1", port, path: null }];
    const error = await new Promise<Error>((resolve) => platform.dial(endpoint).once("error", resolve));
    assert.equal((error as NodeJS.ErrnoException).code, "UNABLE_TO_VERIFY_LEAF_SIGNATURE");
    rmSync(path);
    const missing = await new Promise<Error>((resolve) => platform.dial(endpoint).once("error", resolve));
    assert.match(missing.message, /tls\.ca cannot be read/);
  });

  test("unusable options are rejected before any call", () => {
    const wrong: [TlsOptions, RegExp][] = [
      [{ ca: "" }, /tls\.ca has no "-----BEGIN CERTIFICATE-----"/],
      [{ ca: join(directory, "none.crt") }, /tls\.ca cannot be read: ENOENT/],
      [{ ca: file("ca.key") }, /tls\.ca has no/],
      [{ cert: file("app.crt") }, /tls\.cert needs tls\.key/],
      [{ cert: file("app.crt"), key: file("member.key") }, /do not fit together/],
    ];
    for (const [tls, message] of wrong) assert.throws(() => connect("https://a", { tls }), message);
  });
});
