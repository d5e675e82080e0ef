/** Client files and users, on two members with a loopback --address, as they run on a laptop. */
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { connect } from "@quorate/client";
import { freePort } from "@quorate/local-cluster/free-ports";
import { MemberProcess } from "@quorate/local-cluster/member-process";
import {
  CHEAP_PASSWORDS,
  type CommandResult,
  CTL_TIMEOUTS,
  MAIN,
  NODE,
  runQuorate,
  until,
} from "./harness/processes.ts";

describe("client files with a loopback --address", { timeout: 300_000 }, () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-client-files-"));
  const members = [new MemberProcess("m1"), new MemberProcess("m2")];
  const urls: string[] = [];

  before(async () => {
    await serve(0);
    await serve(1, "--join", /--join (\S+)/.exec(await succeeds("cluster invite --data-dir=m1"))![1]!);
    await until("m2 votes", async () => !/true\n/.test(await succeeds("ctl member list")));
  });
  after(async () => {
    await Promise.all(members.map((member) => member.end("SIGKILL")));
    rmSync(directory, { recursive: true });
  });

  async function serve(index: number, ...flags: string[]): Promise<void> {
    const member = members[index]!;
    const [url, peer] = [`http://127.0.0.1:${await freePort()}`, `https://127.0.0.1:${await freePort()}`];
    urls.push(url);
    const args = [
      ...[MAIN, "serve", "--address=127.0.0.1", CHEAP_PASSWORDS, "--unsafe-no-fsync", "--election-timeout=3000"],
      ...[`--name=${member.name}`, `--data-dir=${join(directory, member.name)}`, ...flags],
      ...[`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`],
      ...[`--listen-peer-urls=${peer}`, `--initial-advertise-peer-urls=${peer}`],
    ];
    member.launch({ program: NODE, args });
    await until(`${member.name} is ready`, () => member.hasExited || member.log.includes("ready to serve client"));
    assert.ok(!member.hasExited, member.log);
  }

  /** The variable keeps every command away from the default endpoint. */
  function quorate(line: string): Promise<CommandResult> {
    const environment = line.includes("--client-file") ? {} : { ETCDCTL_ENDPOINTS: urls[0]! };
    const args = [...line.split(" "), ...(line.startsWith("ctl") ? CTL_TIMEOUTS : [])];
    return runQuorate(args, { cwd: directory, environment });
  }

  async function succeeds(line: string): Promise<string> {
    const { code, stdout, stderr } = await quorate(line);
    assert.equal(code, 0, stdout + stderr);
    return stdout;
  }

  const asRoot = (line: string): Promise<string> => succeeds(`${line} --client-file=root.pem`);

  it("writes a file for each name, or none, and has nothing to say of users while there are none", async () => {
    const { stdout, stderr } = await quorate("cluster client root app --data-dir=m1");
    assert.match(stdout, /^Wrote root\.pem, app\.pem, valid for 365 days/);
    assert.equal(stderr, "");
    assert.match(readFileSync(join(directory, "app.pem"), "utf8"), /^endpoints: https:\S+,https:\S+$/m);

    assert.equal((await quorate("cluster client new app --data-dir=m1")).code, 1);
    assert.deepEqual(
      ["new.pem", "app.pem"].map((name) => existsSync(join(directory, name))),
      [false, true],
    );
    assert.equal((await quorate("cluster client a b --out=x.pem --data-dir=m1")).code, 2);
    assert.equal((await quorate("cluster client a a --data-dir=m1")).code, 2);
  });

  it("serves plaintext clients and client files on one port", async () => {
    await using plain = connect(urls[0]!, { timeout: "60s" });
    await using secure = connect({ file: join(directory, "app.pem"), timeout: "60s" });
    await plain.put("a", "1");
    assert.equal((await secure.get("a"))?.value, "1");
    assert.equal(await (await fetch(`${urls[0]}/kv/a`)).text(), "1");
  });

  it("authenticates a file's holder at every member", async () => {
    for (const name of ["root", "app"]) {
      await asRoot(`ctl user add ${name} --no-password`);
      await asRoot(`ctl user grant-role ${name} root`);
    }
    await asRoot("ctl auth enable");

    assert.match((await quorate("ctl get a")).stderr, /user name is empty/);
    assert.equal(await succeeds("ctl get a --client-file=app.pem"), "a\n1\n");
    assert.doesNotMatch(await asRoot(`cluster status --endpoints=${urls[0]!.replace("http", "https")}`), /refuses/);
    assert.equal((await asRoot("ctl endpoint status --cluster")).trim().split("\n").length, 2);
  });

  it("invites with root's client file", async () => {
    assert.match((await quorate("cluster invite --data-dir=m1")).stderr, /requires --client-file or --user/);
    assert.match(await asRoot("cluster invite --data-dir=m2"), /serve --join q/);
  });

  it("warns of a name that is no user's, and says when it could not look", async () => {
    await asRoot("ctl user add ann --no-password");
    const looked = await quorate("cluster client ann typo --data-dir=m1 --client-file=root.pem");
    assert.equal(looked.code, 0);
    assert.match(looked.stderr, /^Warning: there is no user typo, .*\n$/);

    const blind = await quorate("cluster client other --data-dir=m1 --client-file=ann.pem");
    assert.equal(blind.code, 0);
    assert.match(blind.stderr, /^Note: whether the user other exists was not checked: that needs root's/);
  });

  it("revokes nothing for a deletion that is refused", async () => {
    assert.match((await quorate("ctl user delete root --client-file=root.pem")).stderr, /invalid auth management/);
    assert.match((await quorate("ctl user delete typo --client-file=root.pem")).stderr, /user name not found/);
    assert.match((await quorate("ctl user delete app --client-file=ann.pem")).stderr, /permission denied/);
    assert.doesNotMatch(await asRoot("cluster certificates"), /revoked/);
  });

  it("keeps a deleted user's files dead when the name is added again, and a new file works", async () => {
    await asRoot("ctl user delete ann");
    await asRoot("ctl user add ann --no-password");
    await asRoot("ctl user grant-role ann root");
    assert.match((await quorate("ctl get a --client-file=ann.pem")).stderr, /"ann" has been revoked/);

    await asRoot("cluster client ann --out=new-ann.pem --data-dir=m2");
    assert.equal(await succeeds("ctl get a --client-file=new-ann.pem"), "a\n1\n");
  });

  it("deletes a user who deletes itself, although the revocation closes its connection", async () => {
    await quorate("ctl user delete app --client-file=app.pem");
    await until("the user is gone", async () => (await asRoot("ctl user list")) === "ann\nroot\n");
  });
});
