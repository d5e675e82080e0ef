/** How members that are embedded in a program fail and stop, and what they leave of the program's process. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import {
  MemberListRequest,
  MemberListResponse,
  MemberRemoveRequest,
  MemberRemoveResponse,
} from "@quorate/api/messages";
import { freePort } from "@quorate/local-cluster/free-ports";
import { Etcd3 } from "etcd3";
import { FileLock } from "../packages/host/src/system/file-lock.ts";
import type * as library from "../packages/library/src/index.ts";
import { libraryModule, NODE, ServerProcess, until } from "./harness/processes.ts";
import { Calls } from "./harness/rpc.ts";
import { Checkout } from "./manual/terminal.ts";

const ROOT = join(import.meta.dirname, "..");
const { startMember }: typeof library = await import(libraryModule("index"));
type Member = library.Member;
type LogEntry = library.LogEntry;

describe("a member in a program's process", () => {
  const root = mkdtempSync(join(tmpdir(), "quorate-embedding-"));
  after(() => rmSync(root, { recursive: true, force: true }));

  async function withClient<T>({ clientUrls }: Member, use: (client: Etcd3) => PromiseLike<T>): Promise<T> {
    const client = new Etcd3({ hosts: [...clientUrls] });
    try {
      return await use(client);
    } finally {
      client.close();
    }
  }

  it("keeps its directory locked against other processes, even after the program has copied it", async () => {
    const directory = join(root, "copied");
    await using member = await startMember({ dataDir: join(directory, "data") });
    cpSync(member.dataDir, join(root, "copy"), { recursive: true });
    const other = await ServerProcess.quorate({ directory, waitUntilReady: false });
    try {
      await assert.rejects(other.untilReady(), new RegExp(`in use by process ${process.pid}`));
    } finally {
      await other.dispose();
    }
  });

  it("leaves its deleted directory deleted, and can be closed", async () => {
    await using member = await startMember({ dataDir: join(root, "deleted") });
    await withClient(member, (client) => client.put("a").value("b"));
    rmSync(member.dataDir, { recursive: true });
    await until(
      "it fails its readiness probe",
      async () => (await fetch(`${member.clientUrls[0]}/readyz`).catch(() => null))?.status === 503,
    );
    await member.close();
    assert.ok(!existsSync(member.dataDir));
  });

  it("reports a fatal error and stops serving", async () => {
    const lines: LogEntry[] = [];
    await using member = await startMember({ dataDir: join(root, "lost"), log: (entry) => lines.push(entry) });
    assert.ok(lines.some(({ level, message }) => level === "info" && message === "ready to serve client requests"));
    const taken = await FileLock.tryAcquire(join(root, "taken"));
    renameSync(join(root, "taken"), join(root, "lost/member/lock"));
    const ended = assert.rejects(member.closed, /^Error: the member default cannot go on: /);
    await ended.finally(() => taken!.release());
    await assert.rejects(fetch(`${member.clientUrls[0]}/health`));
    assert.equal(lines.at(-1)!.level, "error");
    await member.close();
  });

  it("forms a cluster with others in the same process, and says that it was removed", async () => {
    const names = ["m1", "m2", "m3"];
    const peers = await Promise.all(names.map(async () => `http://127.0.0.1:${await freePort()}`));
    const initialCluster = names.map((name, i) => `${name}=${peers[i]}`).join(",");
    const members = await Promise.all(
      names.map((name, i) =>
        startMember({ name, initialCluster, listenPeerUrls: [peers[i]!], strictReconfigCheck: false }),
      ),
    );
    const [one, two, three] = members as [Member, Member, Member];
    await using open = new AsyncDisposableStack();
    for (const member of members) open.use(member);
    await withClient(one, (client) => client.put("a").value("b"));
    assert.equal(await withClient(two, (client) => client.get("a").string()), "b");

    const calls = new Calls(Number(new URL(one.clientUrls[0]!).port));
    const cluster = "etcdserverpb.Cluster";
    const list = await calls.unary(`${cluster}/MemberList`, MemberListRequest, MemberListResponse, {});
    const { ID } = list.members.find(({ name }) => name === "m3")!;
    const removed = assert.rejects(three.closed, /^Error: the member m3 was removed from its cluster/);
    await calls.unary(`${cluster}/MemberRemove`, MemberRemoveRequest, MemberRemoveResponse, { ID });
    calls.close();
    await removed;
    assert.equal(existsSync(three.dataDir), false);
  });

  it("can be aborted while it waits for other members", async () => {
    const peer = `http://127.0.0.1:${await freePort()}`;
    const initialCluster = `a=${peer},b=http://127.0.0.1:${await freePort()}`;
    const giveUp = new AbortController();
    const log = ({ message }: LogEntry): void => {
      if (/became follower/.test(message)) giveUp.abort(new Error("enough"));
    };
    const options = { name: "a", initialCluster, listenPeerUrls: [peer], log, signal: giveUp.signal };
    await assert.rejects(startMember(options), { message: "enough" });

    const atOnce = new AbortController();
    const refused = assert.rejects(startMember({ ...options, signal: atOnce.signal }), { message: "at once" });
    atOnce.abort(new Error("at once"));
    await refused;
  });
});

describe("a program that has the package", () => {
  const checkout = new Checkout();
  const folder = mkdtempSync(join(tmpdir(), "quorate-embedding-"));
  after(() => {
    checkout.dispose();
    rmSync(folder, { recursive: true, force: true });
  });
  mkdirSync(join(folder, "node_modules"));
  symlinkSync(checkout.directory, join(folder, "node_modules/quorate"));
  symlinkSync(join(ROOT, "node_modules/etcd3"), join(folder, "node_modules/etcd3"));

  /** Runs a program and returns its output. Throws if it fails or does not exit. */
  function run(program: string): string {
    writeFileSync(join(folder, "program.mjs"), program);

    return execFileSync(NODE, ["program.mjs"], { cwd: folder, encoding: "utf8", timeout: 60_000, stdio: "pipe" });
  }

  it("exits after closing its member, with its original handlers intact", () => {
    const printed = run(`
      import { existsSync } from "node:fs";
      import { startMember } from "quorate";
      const handlers = () => JSON.stringify(process.eventNames().map((name) => [String(name), process.listenerCount(name)]));
      const before = handlers();
      const member = await startMember();
      await member.close();
      console.log(handlers() === before, existsSync(member.dataDir));`);
    assert.equal(printed, "true false\n");
  });

  it("can exit without closing its member, and leaves no temporary directory", () => {
    const printed = run(`
      import { startMember } from "quorate";
      const { dataDir } = await startMember();
      console.log(dataDir);
      process.exit(0);`);
    assert.equal(existsSync(printed.trim()), false);
  });

  it("sees its own source line in the error when startup is rejected", () => {
    const program = `import { startMember } from "quorate";\nawait startMember({ dataDir: "/dev/null" });`;
    assert.throws(
      () => run(program),
      ({ stderr }: { stderr: string }) =>
        /^Error: \/dev\/null is not a directory\n +at .*program\.mjs:2:7\n/m.test(stderr) && !stderr.includes("cause"),
    );
  });

  it("gets advice if no temporary directory can be created", () => {
    const program = `import { startMember } from "quorate";\nprocess.env.TMPDIR = "/dev/null";\nawait startMember();`;
    assert.throws(() => run(program), /Error: without dataDir, a member needs a temporary directory; set TMPDIR/);
  });
});
