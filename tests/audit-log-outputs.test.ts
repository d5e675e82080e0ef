/** Tests the audit log's outputs: rotation by logrotate, a full disk, a FIFO, a blocked standard output, and crashes. */
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { createReadStream, existsSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, it, type TestContext } from "node:test";
import { DefragmentRequest, DefragmentResponse } from "@quorate/api/messages";
import { isServing } from "@quorate/local-cluster/member-probes";
import { linesIn, linesOf, linesUpTo } from "./audit-log/lines.ts";
import { withoutMounts } from "./harness/cluster.ts";
import { freePorts, MAIN, NODE, runQuorate, ServerProcess, until } from "./harness/processes.ts";
import { pathOf, without } from "./harness/programs.ts";
import { Calls } from "./harness/rpc.ts";

function directoryFor(t: TestContext): string {
  const directory = mkdtempSync(join(tmpdir(), "quorate-audit-"));
  t.after(() => rmSync(directory, { recursive: true, force: true, maxRetries: 5 }));
  return directory;
}

async function start(t: TestContext, ...flags: string[]): Promise<[ServerProcess, Calls]> {
  const server = await ServerProcess.quorate({ flags: ["--unsafe-no-fsync", ...flags] });
  const calls = new Calls(server.ports.client);
  t.after(async () => {
    calls.close();
    await server.dispose();
  });
  return [server, calls];
}

async function metricOf(port: number, name: string): Promise<number> {
  const text = await (await fetch(`http://127.0.0.1:${port}/metrics`)).text();
  return Number(new RegExp(`^quorate_audit_${name} (\\S+)$`, "m").exec(text)![1]);
}

const keysIn = (path: string): unknown[] => linesOf(path).flatMap(({ key }) => key ?? []);

describe("the audit log's output", { timeout: 240_000 }, () => {
  it("follows logrotate, with a signal, without one, and with copytruncate", {
    skip: without("logrotate"),
  }, async (t) => {
    const directory = directoryFor(t);
    const path = join(directory, "audit.log");
    const cut = '{"time":"2026-01-01T00:00:00.000Z","mem';
    writeFileSync(path, cut);
    const [server, calls] = await start(t, `--audit-log=${path}`);
    const rotate = (directives: string): void => {
      writeFileSync(join(directory, "conf"), `${path} {\nrotate 9\n${directives}\n}\n`, { mode: 0o600 });
      execFileSync(pathOf("logrotate"), ["--force", `--state=${join(directory, "state")}`, join(directory, "conf")]);
    };
    await calls.put("first");
    await until("the line is written", () => readFileSync(path, "utf8").endsWith('"revision":2}\n'));
    // The partial line from an earlier crash stays on a line of its own.
    const text = readFileSync(path, "utf8");
    assert.deepEqual(
      linesIn(text.replace(`${cut}\n`, "")).map(({ method }) => method),
      ["AuditLog/Start", "KV/Put"],
    );
    const ways = [
      `nocreate\npostrotate\nkill -USR1 ${server.pid}\nendscript`,
      "create 0600",
      "nocreate",
      "copytruncate",
    ];
    for (const [i, directives] of ways.entries()) {
      rotate(directives);
      if (i === 0) await until("the file is created", () => existsSync(path));
      await calls.put(`after ${i}`);
      await linesUpTo(path, `after ${i}`);
      assert.deepEqual(keysIn(path), [`after ${i}`]);
    }
    await calls.put("last");
    await server.kill("SIGTERM");
    assert.deepEqual([`${path}.3`, `${path}.2`, `${path}.1`, path].map(keysIn), [
      ["after 0"],
      ["after 1"],
      ["after 2"],
      ["after 3", "last"],
    ]);
  });

  it("survives a full disk, reports it, and loses no line", { skip: withoutMounts() }, async (t) => {
    const volume = join(directoryFor(t), "volume");
    mkdirSync(volume);
    execFileSync("mount", ["-t", "tmpfs", "-o", "size=256k", "tmpfs", volume]);
    try {
      const path = join(volume, "audit.log");
      writeFileSync(join(volume, "filler"), Buffer.alloc(248 * 1024));
      const [server, calls] = await start(t, `--audit-log=${path}`);
      const keys = Array.from({ length: 200 }, (_, i) => `key ${i}`);
      await Promise.all(keys.map((key) => calls.put(key)));
      const trouble = "the audit log cannot be written; lines are dropped once 16 MiB are waiting";
      await until("the member logs the error", () => server.logged(trouble).length > 0);
      assert.equal(await metricOf(server.ports.client, "failing"), 1);
      const { stdout } = await runQuorate(["cluster", "status", `--endpoints=${server.endpoint}`]);
      assert.match(stdout, /default cannot write its audit log: ENOSPC/);
      await calls.put("while full");
      rmSync(join(volume, "filler"));
      await linesUpTo(path, "while full");
      assert.deepEqual(keysIn(path), [...keys, "while full"]);
      await until("the member logs the recovery", () => server.logged("the audit log is written again").length > 0);
      assert.equal(server.logged(trouble).length, 1);
    } finally {
      execFileSync("umount", ["--lazy", volume]);
    }
  });

  it("refuses requests before executing them while a required FIFO has no reader", async (t) => {
    const path = join(directoryFor(t), "fifo");
    execFileSync("mkfifo", [path]);
    const [server, calls] = await start(
      t,
      `--audit-log=${path}`,
      "--audit-log-required",
      "--audit-log-read-prefixes=secret/",
    );
    const refusal = /the audit log cannot be written, so the request was not executed/;
    await assert.rejects(calls.put("a", "1"), refusal);
    await assert.rejects(calls.get("secret/a"), refusal);
    for (const [method, url] of [
      ["PUT", "kv/a"],
      ["GET", "kv/?watch"],
      ["GET", "debug/vars"],
    ] as const) {
      const response = await fetch(`http://${server.endpoint}/${url}`, { method, body: method === "PUT" ? "1" : null });
      assert.equal(response.status, 503);
      assert.match(await response.text(), refusal);
    }
    const watch = JSON.stringify({ create_request: { key: btoa("secret/a") } });
    assert.match(
      await (await fetch(`http://${server.endpoint}/v3/watch`, { method: "POST", body: watch })).text(),
      refusal,
    );
    assert.equal(await calls.get("a"), undefined);
    assert.equal(await metricOf(server.ports.client, "refused_requests_total"), 6);
    let text = "";
    createReadStream(path, "utf8").on("data", (chunk) => (text += chunk));
    await until("the output works", async () => (await metricOf(server.ports.client, "failing")) === 0);
    assert.equal(await calls.put("a", "2"), 2);
    await until("the put is logged", () => text.endsWith('"revision":2}\n'));
    assert.deepEqual(
      linesIn(text).flatMap(({ outcome }) => outcome ?? []),
      [...Array(6).fill("denied"), "ok"],
    );
  });

  it("serves while nobody reads its standard output, and records the gap", async (t) => {
    const { client, peer } = await freePorts();
    const urls = ["listen-client-urls", "advertise-client-urls"].map((flag) => `--${flag}=http://127.0.0.1:${client}`);
    const peerUrls = ["listen-peer-urls", "initial-advertise-peer-urls"].map(
      (flag) => `--${flag}=http://127.0.0.1:${peer}`,
    );
    const flags = [`--data-dir=${directoryFor(t)}`, "--unsafe-no-fsync", "--audit-log=stdout", ...urls, ...peerUrls];
    const child = spawn(NODE, [MAIN, "serve", ...flags], { stdio: ["ignore", "pipe", "ignore"] });
    const closed = once(child, "close");
    const calls = new Calls(client);
    try {
      await until("the member serves", () => isServing(`http://127.0.0.1:${client}`));
      // This key takes 2 kB in the log, so that 9,000 lines exceed the 16 MiB that are held.
      const key = "\u0001".repeat(1024);
      await Promise.all(Array.from({ length: 9000 }, () => calls.put(key)));
      // The member starts its storage threads while a write to standard output is waiting.
      await calls.unary("etcdserverpb.Maintenance/Defragment", DefragmentRequest, DefragmentResponse, {});
      const dropped = await metricOf(client, "dropped_lines_total");
      assert.ok(dropped > 0);
      const chunks: Buffer[] = [];
      child.stdout.on("data", (chunk: Buffer) => chunks.push(chunk));
      await until("the backlog is written", async () => (await metricOf(client, "backlog_bytes")) === 0);
      calls.close();
      child.kill("SIGTERM");
      await closed;
      const lines = linesIn(Buffer.concat(chunks).toString());
      assert.equal(lines.filter(({ outcome }) => outcome === "ok").length, 9001 - dropped);
      assert.deepEqual(
        lines.flatMap(({ method, changes }) => (method === "AuditLog/Gap" ? changes : [])),
        [dropped],
      );
    } finally {
      calls.close();
      child.kill("SIGKILL");
      child.stdout.resume();
      await closed;
    }
  });
});
