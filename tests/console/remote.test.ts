/** Tests `quorate console` in a real browser, against a member with the built-in CA, and what that member tells browsers. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { type IncomingMessage, request } from "node:http";
import { request as requestTls } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { after, before, describe, it } from "node:test";
import { freePort } from "@quorate/local-cluster/free-ports";
import { MemberProcess } from "@quorate/local-cluster/member-process";
import { CHEAP_PASSWORDS, MAIN, NODE, RunningCommand, runQuorate, until } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { withPage } from "./browser.ts";

describe("a remote cluster's console", { skip: without("chromium") }, () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-remote-console-"));
  const clientFile = join(directory, "app.pem");
  const member = new MemberProcess("member");
  /** The member's port that requires a client certificate, and its plaintext loopback port. */
  let [secure, plain] = ["", ""];

  before(async () => {
    [secure, plain] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
    const peer = `https://127.0.0.1:${await freePort()}`;
    const dataDirectory = `--data-dir=${join(directory, "data")}`;
    const own = (name: string): string => join(directory, "data/authority", name);
    const flags = [
      // A member with a loopback --address serves its clients without TLS, unless it is given its own certificate.
      ...[`--cert-file=${own("member.pem")}`, `--key-file=${own("member.key")}`],
      ...[`--trusted-ca-file=${own("authority.pem")}`, "--client-cert-auth"],
      ...[`--listen-client-urls=https://${secure},http://${plain}`, `--advertise-client-urls=https://${secure}`],
      ...[`--listen-peer-urls=${peer}`, `--initial-advertise-peer-urls=${peer}`],
    ];
    const args = [MAIN, "serve", "--address=127.0.0.1", dataDirectory, CHEAP_PASSWORDS, "--unsafe-no-fsync", ...flags];
    member.launch({ program: NODE, args });
    await until("the member is healthy", async () => {
      assert.ok(!member.hasExited, member.log);
      return (await fetch(`http://${plain}/health`).catch(() => null))?.ok;
    });
    // The member loads the console at the first request, which could outlast the command's timeout on a busy machine.
    await (await fetch(`http://${plain}/ui/`)).text();
    const environment = { ETCDCTL_ENDPOINTS: `http://${plain}` };
    const issued = await runQuorate(["cluster", "client", "app", dataDirectory], { cwd: directory, environment });
    assert.equal(issued.code, 0, issued.stderr);
  });
  after(async () => {
    await member.end("SIGKILL");
    rmSync(directory, { recursive: true });
  });

  async function call(method: string, body: object): Promise<void> {
    const response = await fetch(`http://${plain}/v3/${method}`, { method: "POST", body: JSON.stringify(body) });
    assert.equal(response.status, 200, await response.text());
  }

  it("is what the member recommends to a browser, with or without TLS", () =>
    withPage(async (page) => {
      page.expectError(/status of 40[03]|favicon/);
      await page.send("Security.setIgnoreCertificateErrors", { ignore: true });
      await page.open(`http://${secure}/`);
      await page.untilText(/requires TLS[\s\S]*quorate console --client-file NAME\.pem/);
      await page.open(`https://${secure}/ui/`);
      await page.untilText(/requires a client certificate[\s\S]*quorate console --client-file NAME\.pem/);
    }));

  it("leaves the advice for curl as it is", async () => {
    const [response] = await once(requestTls(`https://${secure}/`, { rejectUnauthorized: false }).end(), "response");
    assert.match(await text(response as IncomingMessage), /with curl: --cert FILE --key FILE\n$/);
    await assert.rejects(fetch(`http://${secure}/health`));
  });

  it("cannot be bypassed by DNS rebinding to the loopback port of the member", async () => {
    const headers = { host: "rebound.example", origin: "http://rebound.example" };
    const [response] = await once(request(`http://${plain}/kv/a`, { method: "PUT", headers }).end(), "response");
    assert.equal((response as IncomingMessage).resume().statusCode, 421);
  });

  it("does not start without a usable file, a trusted member and a free port, and says why in one line", async () => {
    const failure = async (code: number, ...args: string[]): Promise<string> => {
      const result = await runQuorate(["console", ...args], { cwd: directory });
      assert.deepEqual([result.code, result.stdout, result.stderr.split("\n").length], [code, "", 2], result.stderr);
      return result.stderr;
    };
    assert.match(await failure(2, "--client-file=none.pem"), /the client file none\.pem cannot be used: ENOENT/);
    const [own] = /-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/.exec(readFileSync(clientFile, "utf8"))!;
    writeFileSync(join(directory, "no-ca.pem"), own);
    assert.match(await failure(1, "--client-file=app.pem", "--cacert=no-ca.pem"), /signed by unknown authority/);
    assert.match(await failure(1, "--client-file=app.pem", `--port=${plain.split(":")[1]}`), /port \d+ is in use/);
  });

  it("serves every page, with live updates and a login, follows its client file, and stops at Ctrl-C", async () => {
    const file = join(directory, "renewed.pem");
    copyFileSync(clientFile, file);
    const env = { ...process.env, QUORATE_CLIENT_FILE: file };
    using command = new RunningCommand(NODE, [MAIN, "console"], { env });
    const link = await command.untilLineStartsWith("http://127.0.0.1:");
    await withPage(async (page) => {
      page.expectError(/status of (?:40[013]|503)|net::ERR_/);
      await page.open(link);
      await page.untilText("Defragment");
      await page.click("Keys", "link");
      await page.untilText("No keys yet");
      await call("kv/put", { key: btoa("written-meanwhile"), value: btoa("hello") });
      await page.untilText("written-meanwhile");
      const secret = await page.run<string>("location.pathname.split('/')[1]");
      assert.ok(!(await page.text()).includes(secret), "no suggested command contains the secret");
      await page.click("Leases and locks", "link");
      await page.untilText("There are no leases.");
      await page.click("Load", "link");
      await page.untilText(/In use\s+[\d.]+\s\w?i?B/);

      await call("auth/user/add", { name: "root", password: "secret" });
      await call("auth/user/grant", { user: "root", role: "root" });
      await call("auth/user/add", { name: "app", options: { no_password: true } });
      await call("auth/user/grant", { user: "app", role: "root" });
      await call("auth/enable", {});
      // The client file's user needs no password, for any page.
      await page.click("Users and roles", "link");
      await page.untilText(/app\s+Log out[\s\S]*New role/);
      await page.click("Cluster", "link");
      await page.untilText("Defragment");
      // A reverse proxy with the same certificate gives that user to nobody, whatever headers its clients send.
      const pem = readFileSync(clientFile);
      const headers = { "sec-fetch-site": "same-origin", authorization: "certificate" };
      for (const sent of [headers, { "sec-fetch-site": "same-origin" }]) {
        const options = { method: "POST", headers: sent, cert: pem, key: pem, rejectUnauthorized: false };
        const [response] = await once(requestTls(`https://${secure}/v3/auth/user/list`, options).end("{}"), "response");
        assert.match(await text(response as IncomingMessage), /invalid auth token|user name is empty/);
      }
      // After a logout, the certificate's user may list keys, but a value needs a login.
      await page.click("Log out", "button");
      await page.click("Keys", "link");
      await page.click("written-meanwhile", "link");
      await page.untilText("You must log in to see this");
      await page.click("Users and roles", "link");
      await page.click("Log in", "button");
      await page.type("User", "root");
      await page.type("Password", "secret");
      await page.press("Enter");
      await page.untilText("root Log out");
      await page.click("New role …", "button");
      await page.type("Name", "through-the-proxy");
      await page.press("Enter");
      await page.untilText("Nothing yet.");

      await page.click("Cluster", "link");
      const moved = `127.0.0.1:${await freePort()}`;
      writeFileSync(file, readFileSync(file, "utf8").replace(secure, moved));
      await member.end("SIGKILL");
      await page.untilText(`No member serves the console (${moved}: connection refused).`);
      assert.ok(!command.output.includes(secret) && !member.log.includes(secret), "no log contains the secret");
    });
    assert.equal((await command.stop("SIGINT")).code, 0);
  });
});
