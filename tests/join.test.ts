/**
 * Grows a cluster from nothing to three machines: the first member creates its own CA, and the others join with join
 * tokens. Each "machine" is a loopback address, because members with --address always use the same ports.
 */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import { promisify } from "node:util";
import { MemberProcess } from "@quorate/local-cluster/member-process";
import { BuiltInCa } from "../packages/server/src/pki/built-in-ca.ts";
import { MAIN, NODE, until, WAIT_TIMEOUT_MS } from "./harness/processes.ts";

/** The first three octets of all addresses in this test. They differ between runs. */
const NETWORK = `127.${50 + (process.pid % 200)}.${Math.floor(process.pid / 200) % 250}`;
const directory = mkdtempSync(join(tmpdir(), "quorate-join-"));
const started: MemberProcess[] = [];
after(async () => {
  await Promise.all(started.map((member) => member.end("SIGKILL")));
  rmSync(directory, { recursive: true });
});

/** For the `skip` option: systems other than Linux have only 127.0.0.1. On macOS, a connection to another one hangs. */
const skip = await new Promise<string | false>((resolve) => {
  const probe = createServer().listen(0, `${NETWORK}.1`, () => probe.close(() => resolve(false)));
  probe.on("error", () => resolve("this machine has no other loopback addresses"));
});

async function quorate(machine: number, ...args: string[]): Promise<string> {
  const env = { ...process.env, ETCDCTL_ENDPOINTS: `${NETWORK}.${machine}:2379`, ETCD_DATA_DIR: dataOf(machine) };
  const { stdout } = await promisify(execFile)(NODE, [MAIN, ...args], { env, cwd: directory });
  return stdout;
}

function dataOf(machine: number): string {
  return join(directory, String(machine));
}

function serve(machine: number, ...flags: string[]): MemberProcess {
  const member = new MemberProcess(`machine ${machine}`, { keptLogCharacters: 100_000 });
  const own = ["--address", `${NETWORK}.${machine}`, "--data-dir", dataOf(machine), "--unsafe-no-fsync"];
  member.launch({ program: NODE, args: [MAIN, "serve", ...own, ...flags] });
  started.push(member);
  return member;
}

async function invitation(machine: number): Promise<string> {
  const printed = await quorate(machine, "cluster", "invite");
  return /^On the new machine, within an hour: {2}.* serve --join (q1-\S+)\n$/.exec(printed)![1]!;
}

async function untilVotes(member: MemberProcess): Promise<void> {
  await until(`${member.name} votes`, () => {
    if (member.hasExited) throw new Error(member.log);
    return member.log.includes("this member votes now, and can invite others");
  });
}

describe("a cluster that grows by join tokens", { skip, timeout: 300_000 }, () => {
  it("has three voters after two joins, and survives the loss of the first machine", async () => {
    const first = serve(1);
    await until("the first member serves", () => first.log.includes("ready to serve client requests"));
    await quorate(1, "put", "greeting", "hello");
    await untilVotes(serve(2, "--join", await invitation(1)));
    const used = await invitation(2);
    await untilVotes(serve(3, "--join", used));
    await first.end("SIGKILL");
    // The election may take longer than the default timeout.
    const patient = `--command-timeout=${WAIT_TIMEOUT_MS}ms`;
    assert.equal(await quorate(3, "get", "greeting", patient), "greeting\nhello\n");
    assert.match(await quorate(3, "member", "list"), /^(\w+, started, .*, false\n){3}$/);

    // Create a client file for a remote application. These members are reached without TLS, but the file is still
    // parsed.
    const printed = await quorate(3, "cluster", "client", "app", "--days", "7");
    assert.match(printed, /^Wrote app\.pem, valid for 7 days/);
    assert.equal(await quorate(3, "get", "greeting", "--client-file", "app.pem"), "greeting\nhello\n");

    // Any voter can issue a join token, and each token admits only one member.
    assert.notEqual(await invitation(3), used);
    const stranger = serve(4, "--join", used);
    await until("the second machine with the same invitation is refused", () => stranger.hasExited);
    assert.match(
      stranger.log,
      /the join token was used by the member at https:\/\/[\d.]+\.3:2380; create one for each/,
    );
    assert.ok(!existsSync(dataOf(4)));

    // An earlier attempt may have left its own CA, or that of another join token. There is no data yet.
    const left = new BuiltInCa(join(dataOf(4), "authority"));
    mkdirSync(left.directory, { recursive: true });
    left.create({ wallMs: Date.now, monotonicMs: () => 0 });
    await untilVotes(serve(4, "--join", await invitation(3)));
  });

  it("rejects a member of another cluster, which would otherwise keep running alone unnoticed", async () => {
    const alone = serve(5);
    await until("a cluster begins by mistake", () => alone.log.includes("ready to serve client requests"));
    await alone.end("SIGTERM");
    const late = serve(5, "--join", await invitation(3));
    await until("it is refused", () => late.hasExited);
    assert.match(
      late.log,
      /the join token is for a different cluster than that of the member in .*: start it without --join/,
    );
  });

  it("reports a wrong clock to a joining machine", async () => {
    const code = await invitation(3);
    process.env.NODE_OPTIONS = "--import=data:text/javascript,const%20now=Date.now;Date.now=()=>now()-3*864e5";
    const late = serve(6, "--join", code);
    delete process.env.NODE_OPTIONS;
    await until("it is refused", () => late.hasExited);
    assert.match(late.log, /cannot start: this machine's clock is 3 days off the cluster's/);
  });

  it("allows a caller without a certificate only to present a join token on the peer port", async () => {
    const url = `https://${NETWORK}.3:2380`;
    for (const path of ["/members", "/members/authority", "/raft", "/version"]) {
      const { stdout } = await promisify(execFile)(NODE, ["-e", ASK, url + path], {
        env: { ...process.env, NODE_TLS_REJECT_UNAUTHORIZED: "0", NODE_NO_WARNINGS: "1" },
      });
      assert.equal(stdout, "403 ", path);
    }
  });

  it("creates no join token from the member list of another cluster", async () => {
    const other = join(directory, "other");
    cpSync(join(dataOf(3), "authority"), join(other, "authority"), { recursive: true });
    mkdirSync(join(other, "member"));
    const cached = { clusterId: "abc", memberId: "1", members: [], replaces: [] };
    writeFileSync(join(other, "member/roster.json"), JSON.stringify(cached));
    await assert.rejects(quorate(3, "cluster", "invite", "--data-dir", other), /does not have the member in \S+other/);
  });

  it("has commands that accept a user once auth is enabled", async () => {
    await quorate(3, "ctl", "user", "add", "root:secret");
    await quorate(3, "ctl", "user", "grant-role", "root", "root");
    await quorate(3, "ctl", "auth", "enable");
    await assert.rejects(invitation(3), /the cluster has users, so it requires --user/);
    assert.match(await quorate(3, "cluster", "invite", "--user", "root:secret"), / serve --join q1-/);
  });
});

const ASK = `require("node:https").get(process.argv[1], (answer) => {
  process.stdout.write(answer.statusCode + " ");
  answer.pipe(process.stdout);
});`;
