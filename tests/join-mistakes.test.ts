/** What a cluster with the built-in CA does about machines and callers that should not join, or tried before. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { cpSync, existsSync, mkdirSync, renameSync, writeFileSync } from "node:fs";
import { get } from "node:https";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { before, describe, it } from "node:test";
import { BuiltInCa } from "../packages/host/src/pki/built-in-ca.ts";
import {
  dataOf,
  directory,
  invitation,
  NETWORK,
  quorate,
  serve,
  skip,
  untilVotes,
} from "./harness/loopback-machines.ts";
import { runQuorate, ServerProcess, until } from "./harness/processes.ts";

describe("a cluster that issues join tokens", { skip }, () => {
  before(async () => {
    const first = serve(1);
    await until("the first member serves", () => first.log.includes("ready to serve client requests"));
  });

  it("rejects a member of another cluster, which would otherwise keep running alone unnoticed", async () => {
    const alone = serve(5);
    await until("a cluster begins by mistake", () => alone.log.includes("ready to serve client requests"));
    await alone.end("SIGTERM");
    const late = serve(5, "--join", await invitation(1));
    await until("it is refused", () => late.hasExited);
    assert.match(
      late.log,
      /the join token is for a different cluster than that of the member in .*: start it without --join/,
    );
  });

  it("starts no member with a prefix length in ETCD_ADDRESS, and gives an address to one that began without", async (t) => {
    const environment = { ETCD_ADDRESS: `${NETWORK}.7/24`, ETCD_DATA_DIR: dataOf(7) };
    const { code, stderr } = await runQuorate(["serve"], { environment });
    assert.match(stderr, new RegExp(`ETCD_ADDRESS takes no prefix length: set it to ${NETWORK}.7"`));
    assert.deepEqual([code, existsSync(dataOf(7))], [1, false]);
    const alone = await ServerProcess.quorate({ flags: [`--data-dir=${dataOf(7)}`] });
    t.after(() => alone.dispose());
    assert.equal((await runQuorate(["put", `--endpoints=${alone.endpoint}`, "key", "kept"])).code, 0);
    await alone.kill("SIGTERM");
    const refused = serve(7);
    await until("it is refused", () => refused.hasExited);
    const [, advised] = /to a path OLD, and run \W+quorate ([^\\"]+)/.exec(refused.log)!;
    renameSync(dataOf(7), join(directory, "OLD"));
    await quorate(7, ...advised!.split(" "), "--yes");
    const corrected = serve(7);
    await until("it serves", () => corrected.log.includes("ready to serve client requests"));
    assert.equal(await quorate(7, "get", "key"), "key\nkept\n");
  });

  it("reports a wrong clock to a joining machine", async () => {
    const code = await invitation(1);
    process.env.NODE_OPTIONS = "--import=data:text/javascript,const%20now=Date.now;Date.now=()=>now()-3*864e5";
    const late = serve(6, "--join", code);
    delete process.env.NODE_OPTIONS;
    await until("it is refused", () => late.hasExited);
    assert.match(late.log, /cannot start: this machine's clock is 3 days off the cluster's/);
  });

  it("allows a caller without a certificate only to present a join token on the peer port", async () => {
    const url = `https://${NETWORK}.1:2380`;
    for (const path of ["/members", "/members/authority", "/raft", "/version"]) {
      const [answer] = await once(get(url + path, { agent: false, rejectUnauthorized: false }), "response");
      assert.deepEqual([answer.statusCode, await text(answer)], [403, ""], path);
    }
  });

  it("creates no join token from the member list of another cluster", async () => {
    const other = join(directory, "other");
    cpSync(join(dataOf(1), "authority"), join(other, "authority"), { recursive: true });
    mkdirSync(join(other, "member"));
    const cached = { clusterId: "abc", memberId: "1", members: [], replaces: [] };
    writeFileSync(join(other, "member/roster.json"), JSON.stringify(cached));
    await assert.rejects(quorate(1, "cluster", "invite", "--data-dir", other), /does not have the member in \S+other/);
  });

  it("admits a machine on which an earlier attempt left a CA, but no data", async () => {
    const left = new BuiltInCa(join(dataOf(4), "authority"));
    mkdirSync(left.directory, { recursive: true });
    left.create({ wallMs: Date.now, monotonicMs: () => 0 });
    await untilVotes(serve(4, "--join", await invitation(1)));
  });

  it("has commands that accept a user once auth is enabled", async () => {
    await quorate(1, "ctl", "user", "add", "root:secret");
    await quorate(1, "ctl", "user", "grant-role", "root", "root");
    await quorate(1, "ctl", "auth", "enable");
    await assert.rejects(invitation(1), /the cluster has users, so it requires --client-file or --user/);
    assert.match(await quorate(1, "cluster", "invite", "--user", "root:secret"), / serve --join q1-/);
  });
});
