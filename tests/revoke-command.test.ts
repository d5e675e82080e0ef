/** `quorate cluster revoke` and the list of `cluster certificates`, against one voter and one observer. */
import assert from "node:assert/strict";
import { copyFileSync, existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { AccessError, connect } from "@quorate/client";
import { ISSUED_MAX, type Issued, Registry } from "@quorate/lifecycle/pki/registry";
import { freePort } from "@quorate/local-cluster/free-ports";
import { MemberProcess } from "@quorate/local-cluster/member-process";
import { newClientFile } from "../packages/cli/src/certificates/client-credentials-file.ts";
import { BuiltInCa } from "../packages/host/src/pki/built-in-ca.ts";
import { inviteObservers } from "../packages/host/src/pki/local-ca.ts";
import { linesOf } from "./audit-log/lines.ts";
import { CHEAP_PASSWORDS, type CommandResult, MAIN, NODE, runQuorate, until } from "./harness/processes.ts";

const REVOKED = /certificate refused: the client certificate of "\w+" has been revoked/;

describe("revoking in a cluster with the built-in CA", { timeout: 300_000 }, () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-revoke-"));
  const data = join(directory, "data");
  const voter = new MemberProcess("voter", { keptLogCharacters: 1_000_000 });
  const observer = new MemberProcess("observer", { keptLogCharacters: 1_000_000 });
  let [secure, plain, peer] = ["", "", ""];

  before(async () => {
    [secure, plain] = [`https://127.0.0.1:${await freePort()}`, `http://127.0.0.1:${await freePort()}`];
    peer = `https://127.0.0.1:${await freePort()}`;
    serve(voter, [
      `--audit-log=${join(directory, "audit.log")}`,
      ...[`--listen-client-urls=${secure},${plain}`, `--advertise-client-urls=${secure}`],
      ...[`--listen-peer-urls=${peer}`, `--initial-advertise-peer-urls=${peer}`, "--name=m1", `--data-dir=${data}`],
    ]);
    await untilReady(voter);
  });
  after(async () => {
    await Promise.all([voter.end("SIGKILL"), observer.end("SIGKILL")]);
    rmSync(directory, { recursive: true });
  });

  function serve(member: MemberProcess, flags: readonly string[]): void {
    member.launch({
      program: NODE,
      args: [MAIN, "serve", "--address=127.0.0.1", CHEAP_PASSWORDS, "--unsafe-no-fsync", ...flags],
    });
  }

  async function untilReady(member: MemberProcess): Promise<void> {
    await until(`the ${member.name} is ready`, () => member.hasExited || member.log.includes("ready to serve client"));
    assert.ok(!member.hasExited, member.log);
  }

  /** Runs a command on the voter's machine. The variable keeps every command away from the default endpoint. */
  function quorate(...args: string[]): Promise<CommandResult> {
    const environment = args.some((each) => each.startsWith("--client-file")) ? {} : { ETCDCTL_ENDPOINTS: plain };
    return runQuorate(args, { cwd: directory, environment });
  }

  async function succeeds(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await quorate(...args);
    assert.equal(code, 0, stdout + stderr);
    return stdout;
  }

  /** Does what `cluster client` does, without the cost of a process. */
  function issue(name: string, file = `${name}.pem`): string {
    writeFileSync(join(directory, file), newClientFile(data, { name, days: 365, endpoints: [secure] }));
    return join(directory, file);
  }

  /** Records client certificates that expire after those of {@link issue}. */
  function recordFillers(count: number): void {
    const authority = join(data, "authority");
    const { ca } = new BuiltInCa(authority).registry.read().issued[0]!;
    const times = { recordedAtMs: Date.now(), expiresAtMs: Date.now() + 400 * 86_400_000 };
    const issued = Array.from({ length: count }, (_, at): Issued => {
      return { kind: "client", id: `f${at}`, name: `filler${at}`, ca, ...times };
    });
    new BuiltInCa(authority).registry.spool(Registry.EMPTY.with({ issued }));
  }

  async function isAdmitted(file: string): Promise<boolean> {
    await using store = connect({ file, timeout: "60s" });
    return await store.get("a").then(
      () => true,
      (error: Error) => {
        assert.ok(error instanceof AccessError && !error.retryable, error);
        assert.match(error.message, REVOKED);
        return false;
      },
    );
  }

  async function post(path: string, body: object = {}): Promise<Record<string, Record<string, string>[]>> {
    const response = await fetch(`${plain}/v3/${path}`, { method: "POST", body: JSON.stringify(body) });
    assert.equal(response.status, 200, await response.clone().text());
    return (await response.json()) as Record<string, Record<string, string>[]>;
  }

  it("refuses an unknown name in one sentence, and a dry run changes nothing", async () => {
    const file = issue("app");
    const unknown = await quorate("cluster", "revoke", "ap", "--data-dir=data");
    assert.equal(unknown.code, 1);
    assert.match(unknown.stderr, /^quorate cluster revoke: "ap" is not among .* add --kind client\n$/);
    const plan = await succeeds("cluster", "revoke", "app", "--dry-run", "--data-dir=data");
    assert.match(plan, /^This revokes every certificate issued so far to the client app:\n {2}client app, ID \w+, /);
    assert.equal(await isAdmitted(file), true);
  });

  it("closes a revoked client's watch with an error, and the command line reports the same", async () => {
    await using store = connect({ file: join(directory, "app.pem"), timeout: "60s" });
    const { revision } = await store.put("a", "1");
    const changes = store.watch("a", { from: revision })[Symbol.asyncIterator]();
    await changes.next();
    const ended = assert.rejects(
      changes.next(),
      (error) => error instanceof AccessError && REVOKED.test(error.message),
    );
    assert.match(
      await succeeds("cluster", "revoke", "app", "--data-dir=data"),
      /^Revoked .*\nConfirmed by 1 member\.\n$/s,
    );
    await ended;
    const { code, stderr } = await quorate("ctl", "get", "a", "--client-file=app.pem", "--command-timeout=60s");
    assert.equal(code, 1);
    assert.match(stderr, REVOKED);
  });

  it("does not renew a revoked file, and the advice for a new one works at once", async () => {
    const { code, stderr } = await quorate("cluster", "certificates", "--renew", "app.pem", "-y", "--data-dir=data");
    assert.equal(code, 1);
    const advice = /app\.pem was revoked .* on m1\. For a new one, delete it and .* (cluster client app)\n$/.exec(
      stderr,
    );
    assert.ok(advice !== null, stderr);
    copyFileSync(join(directory, "app.pem"), join(directory, "stolen.pem"));
    rmSync(join(directory, "app.pem"));
    await succeeds(...advice[1]!.split(" "), "--data-dir=data");
    assert.deepEqual(
      [await isAdmitted(join(directory, "app.pem")), await isAdmitted(join(directory, "stolen.pem"))],
      [true, false],
    );
  });

  it("revokes an observer by name, and the advice revokes the token with which it joined", async () => {
    const token = inviteObservers(data, [peer], Date.now() + 3_600_000);
    const url = `http://127.0.0.1:${await freePort()}`;
    const urls = [`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`];
    serve(observer, ["--join", token, "--observer", "--name=edge", `--data-dir=${join(directory, "edge")}`, ...urls]);
    await untilReady(observer);
    const credentials = async () => (await post("quorate/certificates/list")).credentials!;
    await until("the observer's name is on record", async () =>
      (await credentials()).some(({ name }) => name === "edge"),
    );

    const printed = await succeeds("cluster", "revoke", "edge", "--data-dir=data");
    const advice = /still admits observers .* (cluster revoke \w+ --data-dir=data)\n/.exec(printed);
    assert.ok(advice !== null, printed);
    assert.match(await succeeds(...advice[1]!.split(" ")), /^Revoked:\n {2}observer token, /);
    const again = await post("quorate/certificates/revoke", { name: token });
    assert.partialDeepStrictEqual(again.covered, [{ kind: "observer token", state: "revoked" }]);
    assert.ok(![voter.log, JSON.stringify(await credentials())].join().includes(token.slice(52, 72)));
  });

  it("lists what was issued and revoked, and fails only for a revoked file", async () => {
    const listed = await succeeds("cluster", "certificates", "--data-dir=data");
    assert.match(listed, /^client +app +\w+ +\S+ \S+ UTC +valid$/m);
    assert.match(listed, /^observer +edge +127\.0\.0\.1 +\w+ .* revoked .* by \S+ on m1$/m);
    assert.match(listed, /\n\nAll are valid; the first expires in \d+ days\.\n$/);
    const { code, stdout } = await quorate("cluster", "certificates", "stolen.pem", "-w", "json", "--data-dir=data");
    const report = JSON.parse(stdout);
    assert.equal(code, 1);
    assert.match(report.problems[0], /^stolen\.pem was revoked /);
    assert.partialDeepStrictEqual(report.revocations, [
      { kind: "name", value: "app" },
      { kind: "key" },
      { kind: "token" },
    ]);
  });

  it("with auth on serves only root, and asks before root revokes its own file", async () => {
    await post("auth/user/add", { name: "root", options: { no_password: true } });
    await post("auth/user/grant", { user: "root", role: "root" });
    await post("auth/enable");
    const root = issue("root");
    const denied = await quorate("cluster", "revoke", "root", "--client-file=app.pem");
    assert.deepEqual([denied.code, /only the role root may/.test(denied.stderr)], [1, true]);
    const unasked = await quorate("cluster", "revoke", "root.pem", "--client-file=root.pem");
    assert.deepEqual([unasked.code, /--yes goes on/.test(unasked.stderr)], [2, true]);
    assert.equal(await isAdmitted(root), true);
    const printed = await succeeds("cluster", "revoke", "root.pem", "--client-file=root.pem", "--yes");
    assert.match(
      printed,
      /certificate that this command uses.*\nRevoked:\n {2}client root, .*\nConfirmed by 1 member\./s,
    );
    assert.equal(await isAdmitted(root), false);
  });

  it("keeps the certificate that expires first on record beside thousands, and revokes it by name", async () => {
    const first = issue("first");
    recordFillers(4000);
    assert.match(await succeeds("cluster", "revoke", "first", "--data-dir=data"), /client first, ID/);
    assert.equal(await isAdmitted(first), false);
  });

  it("changes nothing while the member is stopped, and still lists what it has stored", async () => {
    await voter.end("SIGKILL");
    const stored = readFileSync(join(data, "authority/registry"));
    const { code, stderr } = await quorate("cluster", "revoke", "app", "--data-dir=data");
    assert.deepEqual([code, stderr], [1, `quorate cluster revoke: the member in data is not running at ${peer}\n`]);
    assert.deepEqual(readFileSync(join(data, "authority/registry")), stored);
    const { stdout } = await quorate("cluster", "certificates", "--data-dir=data");
    assert.match(
      stdout,
      /^client +root .* revoked .* by root at 127\.0\.0\.1\n(.+\n)*The list may lack recent changes/m,
    );
  });

  it("records the joins, the revocations and the closed connections in the audit log", async () => {
    await voter.end("SIGTERM");
    const lines = linesOf(join(directory, "audit.log"));
    const has = (method: string, outcome: string, text: RegExp): void =>
      assert.ok(
        lines.some((line) => line.method === method && line.outcome === outcome && text.test(JSON.stringify(line))),
        `${method} ${text}`,
      );
    has("POST /admin/revoke", "ok", /"dry_run":false,"revoked":\["client app /);
    has("Certificates/CertificateRevoke", "ok", /"revoked":\["/);
    for (const method of ["TLS/Connection", "TLS/Handshake"]) has(method, "denied", /"name":"app".*has been revoked/);
    has("POST /join", "ok", /"wants":"observer"/);
    assert.ok(!lines.some(({ method, outcome }) => method === "GET /members/registry" && outcome !== "denied"));
  });

  it("refuses to issue beyond the limit, and writes no file", async () => {
    recordFillers(ISSUED_MAX.client);
    const { code, stderr } = await quorate("cluster", "client", "beyond", "--data-dir=data");
    assert.equal(code, 1);
    assert.match(stderr, /has 20000 valid client certificates, .* "quorate cluster revoke NAME"/);
    assert.ok(!existsSync(join(directory, "beyond.pem")));
  });
});
