/**
 * Lists, histories and changes of keys as plain URLs, as people and browsers use them: with curl and an EventSource, on a real
 * member. What each request means in detail is tested in packages/server/src/web/key-lists.test.ts.
 */
import assert from "node:assert/strict";
import { type ChildProcess, execFileSync, spawn } from "node:child_process";
import { createInterface } from "node:readline";
import { after, before, describe, it } from "node:test";
import { ServerProcess } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";
import { Calls } from "./harness/rpc.ts";

/** Prints the id and the value of each change, and when it is connected. */
const EVENT_SOURCE = `
  const source = new EventSource(process.argv[1]);
  source.onmessage = ({ data, lastEventId }) => console.log(lastEventId + " " + JSON.parse(data).value);
  source.onopen = () => console.log("open");
  // Node would end while it waits to connect again.
  setInterval(() => {}, 1000);
`;

describe("lists and changes by URL", { skip: without("curl") }, () => {
  let server: ServerProcess;
  const servers: ServerProcess[] = [];
  let keys: string;
  let calls: Calls;
  const children: ChildProcess[] = [];

  before(async () => {
    server = await ServerProcess.quorate();
    servers.push(server);
    keys = `http://${server.endpoint}/kv`;
    calls = new Calls(server.ports.client);
  });
  after(async () => {
    for (const child of children) child.kill();
    calls.close();
    for (const each of servers.reverse()) await each.dispose();
  });

  function curl(...args: string[]): string {
    return execFileSync("curl", ["--silent", "--show-error", "--max-time", "60", ...args], { encoding: "utf8" });
  }

  /** Starts a program and returns its output lines. The program is killed after the test. */
  function linesOf(command: string, ...args: string[]): AsyncIterator<string> {
    const child = spawn(command, args, { stdio: ["ignore", "pipe", "inherit"] });
    children.push(child);
    return createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  }

  it("curl follows the links of a list from page to page", async () => {
    const names = Array.from({ length: 25 }, (_, i) => `pages/${i + 10}`);
    for (const name of names) await calls.put(name, "x");
    const found: string[] = [];
    for (let query: string | undefined = "?list&limit=10"; query !== undefined;) {
      const [head = "", body = ""]: string[] = curl("-i", `${keys}/pages/${query}`).split("\r\n\r\n");
      found.push(...body.trimEnd().split("\n"));
      query = /^link: <(.*)>; rel="next"$/im.exec(head)?.[1];
    }
    assert.deepEqual(found, names);
    assert.equal(curl(`${keys}/?list&delimiter=/`), "pages/\n");
    assert.equal(curl(`${keys}/pages/?list&values`).split("\n").length, 26);
  });

  it("a key's history includes its deletions", async () => {
    await calls.put("history/a", "lost");
    curl("-X", "DELETE", `${keys}/history/a`);
    const types = curl(`${keys}/history/a?history`).trimEnd().split("\n");
    assert.deepEqual(
      types.map((line) => (JSON.parse(line) as { value?: string }).value),
      [undefined, "lost"],
    );
  });

  it("curl prints changes at once, and waits for one", async () => {
    const revision = await calls.put("feed/a", "1");
    const lines = linesOf("curl", "-sN", `${keys}/feed/?watch&revision=${revision - 1}`);
    const waiting = linesOf("curl", "-s", `${keys}/feed/b?wait&revision=${revision}`);
    const next = async (): Promise<string> => {
      for (;;) {
        const { value } = await lines.next();
        if (value.startsWith("data: ")) return (JSON.parse(value.slice(6)) as { value: string }).value;
      }
    };
    assert.equal(await next(), "1");
    await calls.put("feed/b", "2");
    assert.equal(await next(), "2");
    assert.equal((await waiting.next()).value, "2");
  });

  it("an EventSource resumes where it left off after its member restarts", { skip: !hasEventSource() }, async () => {
    const lines = linesOf(process.execPath, "--experimental-eventsource", "-e", EVENT_SOURCE, `${keys}/source?watch`);
    assert.equal((await lines.next()).value, "open");
    const first = await calls.put("source", "1");
    assert.equal((await lines.next()).value, `${first} 1`);
    const { directory, ports } = server;
    await server.kill("SIGTERM");
    const again = await ServerProcess.quorate({ directory, ports });
    servers.push(again);
    assert.equal((await lines.next()).value, "open");
    const second = await calls.put("source", "2");
    assert.equal((await lines.next()).value, `${second} 2`);
  });
});

function hasEventSource(): boolean {
  return process.allowedNodeEnvironmentFlags.has("--experimental-eventsource");
}
