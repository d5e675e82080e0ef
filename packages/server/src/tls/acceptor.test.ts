import assert from "node:assert/strict";
import { copyFileSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { type AddressInfo, connect as connectTcp, createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { type ConnectionOptions, connect, type TLSSocket } from "node:tls";
import { commonNameOf } from "@quorate/host/tls/certificate-verification";
import { Credentials } from "@quorate/host/tls/credentials";
import { type LogFields, silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { ManualTime, until } from "@quorate/platform/testing";
import { without } from "../../../../tests/harness/programs.ts";
import { CertificateMaker, tlsConfigFrom } from "../../../host/src/testing/certificates.ts";
import { HandshakeQueue, TlsAcceptor } from "./acceptor.ts";

describe("TLS connections", { skip: without("openssl") }, () => {
  const made = new CertificateMaker(mkdtempSync(join(tmpdir(), "acceptor-")));
  const servers: Server[] = [];
  let nowMs = 0;
  let wallMs = Date.now();
  const clock = { monotonicMs: () => nowMs, wallMs: () => wallMs };
  const timers = new ManualTime();
  const aSecondPasses = (): void => {
    nowMs += 1000;
  };

  before(() => {
    made.ca("ca");
    made.ca("other-ca");
    made.certificate("server", { names: "IP:127.0.0.1,DNS:localhost", usage: "serverAuth" });
    made.certificate("client", { serial: 0x21, names: "DNS:client.example", usage: "clientAuth" });
    made.certificate("expired", { serial: 0x22, isExpired: true });
    made.certificate("stranger", { serial: 0x23, names: "DNS:stranger.example", ca: "other-ca" });
    // The test CAs are valid only from the moment they are created.
    wallMs = Date.now();
  });
  after(() => {
    for (const server of servers) server.close();
    rmSync(made.directory, { recursive: true, force: true });
  });

  interface Rejection {
    readonly level: "debug" | "warn";
    readonly fields: LogFields;
  }

  /** A listener that responds to each accepted connection with the client's common name. */
  class Port {
    readonly port: number;
    readonly rejected: Rejection[];

    private constructor(port: number, rejected: Rejection[]) {
      this.port = port;
      this.rejected = rejected;
    }

    static async open(credentials: Credentials, handshakeMs = 60_000): Promise<Port> {
      const rejected: Rejection[] = [];
      const note =
        (level: "debug" | "warn") =>
        (message: string, fields: LogFields = {}): void => {
          assert.equal(message, "rejected connection on client endpoint");
          rejected.push({ level, fields });
        };
      const log = { ...silentLog, debug: note("debug"), warn: note("warn") };
      const protocols = ["h2", "http/1.1"];
      const acceptor = new TlsAcceptor(credentials, { endpoint: "client", protocols, handshakeMs, clock, timers, log });
      const server = createServer((socket) => {
        socket.on("error", () => {});
        acceptor.accept(socket, (secure) => {
          const leaf = secure.getPeerX509Certificate();
          secure.end(leaf === undefined ? "nobody" : commonNameOf(leaf.raw));
        });
      });
      servers.push(server);
      await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
      return new Port((server.address() as AddressInfo).port, rejected);
    }

    async rejection(): Promise<Rejection> {
      await until("a rejection", () => this.rejected.length > 0);
      assert.equal(this.rejected.length, 1, "exactly one connection was rejected");
      return this.rejected.pop()!;
    }
  }

  const credentialsOf = (...flags: readonly string[]): Credentials => {
    const files = [`--cert-file=${made.path("server")}`, `--key-file=${made.path("server", "key")}`];
    return new Credentials(tlsConfigFrom("client", ...files, ...flags), clock, silentLog);
  };
  const trusting = (name: string): string => `--trusted-ca-file=${made.path(name)}`;
  const presented = (name: string): ConnectionOptions => ({
    cert: readFileSync(made.path(name)),
    key: readFileSync(made.path(name, "key")),
  });

  interface Conversation {
    /** The server's response, or null if it closed the connection. */
    readonly said: string | null;
    readonly isResumed: boolean;
    readonly alpn: string | false | null;
    /** The latest session ticket. */
    readonly session: Buffer | undefined;
  }

  function converse({ port }: Port, options: ConnectionOptions = {}): Promise<Conversation> {
    return new Promise((resolve) => {
      let said = "";
      let session: Buffer | undefined;
      let [isResumed, alpn]: [boolean, string | false | null] = [false, null];
      const ca = readFileSync(made.path("ca"));
      const socket: TLSSocket = connect({ host: "127.0.0.1", port, ca, ...options }, () => {
        isResumed = socket.isSessionReused();
        alpn = socket.alpnProtocol;
      });
      socket.on("session", (ticket: Buffer) => {
        session = ticket;
      });
      socket.on("data", (chunk: Buffer) => {
        said += chunk.toString();
      });
      socket.on("error", () => {});
      socket.on("close", () => resolve({ said: said === "" ? null : said, isResumed, alpn, session }));
    });
  }

  test("clients are accepted or rejected with the expected reason", async () => {
    const port = await Port.open(credentialsOf(trusting("ca")));
    assert.equal((await converse(port, presented("client"))).said, "client");
    for (const [options, reason] of [
      [{}, /^tls: client didn't provide a certificate$/],
      [
        presented("expired"),
        /^tls: failed to verify certificate: x509: certificate has expired or is not yet valid: current/,
      ],
      [presented("stranger"), /^tls: failed to verify certificate: x509: certificate signed by unknown authority$/],
      [
        presented("server"),
        /^tls: failed to verify certificate: x509: certificate specifies an incompatible key usage$/,
      ],
      [
        { ...presented("client"), minVersion: "TLSv1.1", maxVersion: "TLSv1.1", ciphers: "ALL:@SECLEVEL=0" },
        /protocol/,
      ],
      [{ ...presented("client"), maxVersion: "TLSv1.2", ciphers: "ECDHE-ECDSA-AES128-SHA" }, /no shared cipher/],
      [{ ...presented("client"), ALPNProtocols: ["nonsense"] }, /no application protocol/],
    ] as const) {
      assert.equal((await converse(port, options)).said, null);
      const { level, fields } = await port.rejection();
      assert.equal(level, "warn");
      assert.match(String(fields.error), reason);
      assert.match(String(fields["remote-addr"]), /^127\.0\.0\.1:\d+$/);
    }
    const named = await converse(port, { ...presented("stranger"), servername: "localhost" });
    assert.equal(named.said, null);
    const { fields } = await port.rejection();
    assert.equal(fields["server-name"], "localhost");
    assert.ok(!("dns-names" in fields) && !("ip-addresses" in fields), "a stranger's names stay out of the log");
    assert.equal((await converse(await Port.open(credentialsOf()))).said, "nobody");
  });

  test("the allow lists for host names and common names are enforced", async () => {
    const mine = await Port.open(
      credentialsOf(trusting("ca"), "--client-cert-allowed-hostname=a.example,client.example"),
    );
    assert.equal((await converse(mine, presented("client"))).said, "client");
    const other = await Port.open(credentialsOf(trusting("ca"), "--client-cert-allowed-hostname=other.example"));
    assert.equal((await converse(other, presented("client"))).said, null);
    const { fields } = await other.rejection();
    assert.equal(fields.error, "client certificate authentication failed");
    assert.deepEqual(fields["dns-names"], ["client.example"]);
  });

  test("TLS versions and cipher suites follow the flags", async () => {
    const only12 = await Port.open(
      credentialsOf("--tls-max-version=TLS1.2", "--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384"),
    );
    assert.equal((await converse(only12)).said, "nobody");
    assert.equal((await converse(only12, { minVersion: "TLSv1.3" })).said, null);
    assert.equal((await converse(only12, { ciphers: "ECDHE-ECDSA-AES128-GCM-SHA256" })).said, null);
    const only13 = await Port.open(credentialsOf("--tls-min-version=TLS1.3", "--tls-max-version=TLS1.3"));
    assert.equal((await converse(only13)).said, "nobody");
    assert.equal((await converse(only13, { maxVersion: "TLSv1.2" })).said, null);
  });

  test("a protocol is negotiated if the client uses ALPN, and not otherwise", async () => {
    const port = await Port.open(credentialsOf());
    assert.equal((await converse(port, { ALPNProtocols: ["h2"] })).alpn, "h2");
    assert.equal((await converse(port, { ALPNProtocols: ["http/1.1", "spdy"] })).alpn, "http/1.1");
    assert.equal((await converse(port)).alpn, false);
  });

  // covers: SA-24, H2-24
  test("a client that disconnects or stalls during the handshake causes no warning, and is closed at the timeout", async () => {
    // Node itself times the handshake, so only the client that is meant to time out gets a short limit.
    for (const [says, handshakeMs, level, error] of [
      ["leaves", 60_000, "debug", "EOF"],
      ["stays", 60, "warn", "TLS handshake timeout"],
    ] as const) {
      const port = await Port.open(credentialsOf(), handshakeMs);
      const socket = connectTcp({ host: "127.0.0.1", port: port.port });
      const closed = new Promise((resolve) => socket.on("close", resolve));
      socket.on("error", () => {});
      socket.write(Buffer.from([0x16, 3, 1, 2, 0, 1]));
      if (says === "leaves") socket.end();
      const rejection = await port.rejection();
      assert.deepEqual([rejection.level, rejection.fields.error], [level, error]);
      await closed;
    }
  });

  for (const version of ["TLSv1.2", "TLSv1.3"] as const) {
    describe(`sessions of ${version}`, () => {
      const speaks = { ...{ minVersion: version, maxVersion: version } };

      test("are resumed, even by another listener", async () => {
        const credentials = credentialsOf(trusting("ca"));
        const [one, two] = [await Port.open(credentials), await Port.open(credentials)];
        const first = await converse(one, { ...presented("client"), ...speaks });
        assert.deepEqual([first.said, first.isResumed], ["client", false]);
        for (const port of [one, two]) {
          const again = await converse(port, { ...presented("client"), ...speaks, session: first.session! });
          assert.deepEqual([again.said, again.isResumed], ["client", true]);
        }
      });

      test("are invalidated when the revocation list or the CA changes", async () => {
        const [list, ca] = [made.path("list", "pem"), made.path("authority")];
        made.revocationList([]);
        copyFileSync(made.path("crl", "pem"), list);
        copyFileSync(made.path("ca"), ca);
        const port = await Port.open(credentialsOf(trusting("authority"), `--client-crl-file=${list}`));
        const options = { ...presented("client"), ...speaks };
        const { session } = await converse(port, options);
        assert.equal((await converse(port, { ...options, session: session! })).isResumed, true);

        made.revocationList(["21"]);
        copyFileSync(made.path("crl", "pem"), list);
        aSecondPasses();
        const revoked = await converse(port, { ...options, session: session! });
        assert.deepEqual([revoked.said, revoked.isResumed], [null, false]);
        assert.match(String((await port.rejection()).fields.error), /^transport: certificate serial 21 revoked$/);

        made.revocationList([]);
        copyFileSync(made.path("crl", "pem"), list);
        aSecondPasses();
        const { session: fresh } = await converse(port, options);
        copyFileSync(made.path("other-ca"), ca);
        aSecondPasses();
        const untrusted = await converse(port, { ...options, session: fresh! });
        assert.deepEqual([untrusted.said, untrusted.isResumed], [null, false]);
        assert.match(String((await port.rejection()).fields.error), /signed by unknown authority$/);
      });

      test("expire with the certificate that they were established with", async () => {
        const port = await Port.open(credentialsOf(trusting("ca")));
        const options = { ...presented("client"), ...speaks };
        const { session } = await converse(port, options);
        wallMs = Date.UTC(2050, 1, 1);
        const late = await converse(port, { ...options, session: session! });
        wallMs = Date.now();
        assert.deepEqual([late.said, late.isResumed], [null, true]);
        assert.match(String((await port.rejection()).fields.error), /has expired/);
      });

      test("are resumed for clients with an intermediate CA, but not for rejected clients", async () => {
        made.certificate("middle", { serial: 0x31, isCa: true });
        made.certificate("below", { serial: 0x32, ca: "middle" });
        const cert = Buffer.concat([readFileSync(made.path("below")), readFileSync(made.path("middle"))]);
        const below = { ...presented("below"), cert, ...speaks };
        const port = await Port.open(credentialsOf(trusting("ca")));
        const { said, session } = await converse(port, below);
        assert.equal(said, "below");
        const again = await converse(port, { ...below, session: session! });
        assert.deepEqual([again.said, again.isResumed], ["below", true]);

        // The ticket is sent before the certificate is verified.
        const strict = credentialsOf(trusting("other-ca"));
        Object.assign(strict.current().serverOptions!, { ticketKeys: Buffer.alloc(48, 1) });
        const other = await Port.open(strict);
        const refused = await converse(other, below);
        assert.equal(refused.said, null);
        assert.match(String((await other.rejection()).fields.error), /signed by unknown authority/);
        const insists = await converse(other, { ...below, ...(refused.session ? { session: refused.session } : {}) });
        assert.equal(insists.said, null);
        assert.match(String((await other.rejection()).fields.error), /signed by unknown authority/);
      });

      test("established without a certificate cannot substitute for one", async () => {
        // Two ports that differ only in whether they require a certificate, which never happens in a real member.
        const asks = credentialsOf(trusting("ca"));
        const { serverOptions } = asks.current();
        const asksNothing = credentialsOf();
        Object.assign(asksNothing.current().serverOptions!, { ticketKeys: serverOptions!.ticketKeys });
        const { session } = await converse(await Port.open(asksNothing), speaks);
        const port = await Port.open(asks);
        const { said } = await converse(port, { ...speaks, session: session! });
        assert.equal(said, null);
        assert.match(String((await port.rejection()).fields.error), /^tls: client didn't provide a certificate$/);
      });
    });
  }

  test("an accepted client cannot renegotiate, which would let it change its identity", async () => {
    const log = silentLog;
    const acceptor = new TlsAcceptor(credentialsOf(trusting("ca")), {
      endpoint: "client",
      protocols: [],
      handshakeMs: 60_000,
      clock,
      timers,
      log,
    });
    const server = createServer((socket) => acceptor.accept(socket, (secure) => secure.on("error", () => {}).resume()));
    servers.push(server);
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const { port } = server.address() as AddressInfo;
    const ca = readFileSync(made.path("ca"));
    const client = connect({ host: "127.0.0.1", port, ca, maxVersion: "TLSv1.2", ...presented("client") });
    const outcome = await new Promise<string>((resolve) => {
      client.on("error", () => resolve("refused"));
      client.on("close", () => resolve("refused"));
      client.once("secureConnect", () => {
        client.renegotiate({}, (error) => resolve(error === null ? "another handshake" : "refused"));
      });
    });
    client.destroy();
    assert.equal(outcome, "refused");
  });
});

test("simultaneous handshakes start one per event-loop turn, in order", () => {
  const platform = new ManualPlatform();
  const queue = new HandshakeQueue((run) => platform.nextTurn(run), platform);
  const begun: number[] = [];
  const begin = (each: number): void => queue.add(() => void begun.push(each));
  for (const each of [1, 2, 3]) begin(each);
  for (const expected of [[1], [1, 2], [1, 2, 3]]) {
    assert.ok(platform.runTurn());
    assert.deepEqual(begun, expected);
  }
  assert.ok(!platform.runTurn());
  begin(4);
  begin(5);
  platform.runTurn();
  begin(6);
  while (platform.runTurn());
  assert.deepEqual(begun, [1, 2, 3, 4, 5, 6]);
});

test("a longer turn is followed by more handshakes, up to a limit", () => {
  const platform = new ManualPlatform();
  let nowMs = 0;
  let begunCount = 0;
  const queue = new HandshakeQueue((run) => platform.nextTurn(run), { monotonicMs: () => nowMs, wallMs: () => 0 });
  for (let i = 0; i < 16; i++) queue.add(() => begunCount++);
  const counts = [1, 20, 1000, 1000].map((turnMs) => {
    nowMs += turnMs;
    platform.runTurn();
    return begunCount;
  });
  assert.deepEqual(counts, [1, 6, 14, 16]);
});
