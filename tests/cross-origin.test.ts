/** Tests in Chromium what web pages from other origins can do to a member. */
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdtempDisposableSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { promisify } from "node:util";
import { freePort } from "@quorate/local-cluster/free-ports";
import { type Page, withPage } from "./console/browser.ts";
import { NODE, ServerProcess, until } from "./harness/processes.ts";
import { pathOf, without } from "./harness/programs.ts";

/**
 * Runs in a page: writes a key by its URL or, failing that, like a form that ignores the response. Then reads the key.
 */
async function storeAndRead(base: string, name: string): Promise<string> {
  const url = `${base}/kv/${name}`;
  const failed = (): string => "no answer";
  const stored = await fetch(url, { method: "PUT", headers: { "if-none-match": "*" }, body: "x" }).then(
    ({ status, headers }) => `${status}${headers.has("etag") ? " with its ETag" : ""}`,
    failed,
  );
  if (stored === failed()) {
    const body = JSON.stringify({ key: btoa(name), value: "eA==" });
    await fetch(`${base}/v3/kv/put`, { method: "POST", mode: "no-cors", body }).catch(failed);
  }
  return `${stored}, ${await fetch(url).then((answer) => answer.text(), failed)}`;
}

// covers: SA-02
test("only pages of the member and those that --cors names can store and read", {
  skip: without("chromium"),
}, async (t) => {
  const port = await freePort();
  const pages = createServer((_request, response) => response.setHeader("content-type", "text/html").end("a page"));
  await new Promise<void>((resolve) => pages.listen(port, "127.0.0.1", resolve));
  t.after(() => {
    pages.close();
    pages.closeAllConnections();
  });
  const member = await ServerProcess.quorate({ flags: [`--cors=http://127.0.0.1:${port}`] });
  t.after(() => member.dispose());
  const base = `http://${member.endpoint}`;
  await fetch(`${base}/kv/page.html`, { method: "PUT", body: "<!doctype html><p>a value</p>" });

  // The browser treats this host name as a separate server, whose pages are same-origin with it.
  const hostName = "rebound.example";
  const [tunnelled, rebound] = ["app.localhost", hostName].map((name) => `http://${name}:${member.ports.client}`);

  const use = async (page: Page): Promise<void> => {
    page.expectError(/CORS|Failed to load|Content Security Policy|favicon/);
    for (const [name, url, asked, seen, isStored] of [
      ["own", `${base}/version`, base, "201 with its ETag, x", true],
      ["tunnelled", `${tunnelled}/version`, tunnelled, "201 with its ETag, x", true],
      ["rebound", `${rebound}/version`, rebound, "421, This member does not know the name ", false],
      ["named", `http://127.0.0.1:${port}/`, base, "201 with its ETag, x", true],
      // The same server by a name that makes it another origin.
      ["foreign", `http://localhost:${port}/`, base, "no answer, no answer", false],
      ["value", `${base}/kv/page.html`, base, "no answer, no answer", false],
    ] as const) {
      await page.open(url);
      const call = `(${storeAndRead})(${JSON.stringify(asked)}, ${JSON.stringify(name)})`;
      assert.equal((await page.run<string>(call)).slice(0, seen.length), seen, name);
      assert.equal((await fetch(`${base}/kv/${name}`)).ok, isStored, name);
    }
  };
  await withPage(use, { hostName });
});

/** Starts a member that holds the key "secret", and listens on all addresses without TLS, as the image does. */
async function startLikeImage(t: TestContext): Promise<{ readonly port: number; readonly peerPort: number }> {
  const port = await freePort();
  const flags = [`--listen-client-urls=http://0.0.0.0:${port}`, `--advertise-client-urls=http://127.0.0.1:${port}`];
  const member = await ServerProcess.quorate({ flags, waitUntilReady: false });
  t.after(() => member.dispose());

  await until("the member serves", () => member.log.includes("ready to serve client requests"));
  await fetch(`http://127.0.0.1:${port}/kv/secret`, { method: "PUT", body: "hunter2" });
  return { port, peerPort: member.ports.peer };
}

/** Runs in a page: reads `path` of its own origin in every way, and returns the statuses. */
async function readInEveryWay(path: string): Promise<number[]> {
  const disguise = {
    "sec-fetch-mode": "cors",
    "sec-fetch-site": "none",
    "accept-encoding": "br",
    "user-agent": "curl",
  };
  const ways: object[] = [
    {},
    { headers: { "accept-language": "" } },
    { headers: { ...disguise, "accept-language": "*", "sec-websocket-key": "a" } },
    { headers: { range: "bytes=0-" }, referrerPolicy: "no-referrer" },
    { mode: "no-cors", keepalive: true },
    { method: "POST", body: "{}", referrerPolicy: "no-referrer" },
  ];
  return Promise.all(ways.map(async (way) => (await fetch(path, way)).status));
}

/** Runs in a page: resolves with whether a WebSocket opens. */
function opensWebSocket(url: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = new WebSocket(url);
    socket.onopen = () => resolve(true);
    socket.onerror = () => resolve(false);
  });
}

// covers: SA-02
test("a page under a foreign name reads nothing from a member that listens on all addresses", {
  skip: without("chromium"),
}, async (t) => {
  const { port, peerPort } = await startLikeImage(t);
  const hostName = "rebound.example";

  const use = async (page: Page): Promise<void> => {
    page.expectError(/Failed to load|WebSocket|favicon/);
    const statusesAt = async (path: string): Promise<number[]> => [
      ...new Set(await page.run<number[]>(`(${readInEveryWay})("${path}")`)),
    ];
    const opensAt = (host: string): Promise<boolean> =>
      page.run(`(${opensWebSocket})("ws://${host}:${port}/v3/watch")`);

    await page.open(`http://${hostName}:${port}/version`);
    assert.deepEqual(await statusesAt("/kv/secret"), [421]);
    assert.equal(await opensAt(hostName), false);

    await page.open(`http://${hostName}:${peerPort}/version`);
    assert.deepEqual(await statusesAt("/members"), [403]);

    await page.open(`http://localhost:${port}/version`);
    assert.equal(await page.run(`fetch("/kv/secret").then((response) => response.text())`), "hunter2");
    assert.equal(await opensAt("localhost"), true);
  };
  await withPage(use, { hostName });
});

const GO_CLIENT = `package main
import ("io"; "net/http"; "os")
func main() {
  request, _ := http.NewRequest("GET", os.Args[1], nil)
  request.Host = os.Args[2]
  response, _ := http.DefaultClient.Do(request)
  io.Copy(os.Stdout, response.Body)
}`;
const PYTHON_CLIENT = `import sys, urllib.request as r
print(r.urlopen(r.Request(sys.argv[1], headers={"Host": sys.argv[2]})).read().decode(), end="")`;
// fetch takes the Host header only from its URL, so the name has to resolve.
const NODE_CLIENT = `require("node:dns").lookup = (_name, _options, done) => done(null, [{ address: "127.0.0.1", family: 4 }]);
fetch("http://" + process.argv[1] + "/kv/secret").then(async (response) => process.stdout.write(await response.text()));`;

test("programs read from such a member under a service's name", {
  skip: without("curl", "go", "python3"),
}, async (t) => {
  const { port } = await startLikeImage(t);
  using directory = mkdtempDisposableSync(join(tmpdir(), "quorate-host-"));
  const goFile = join(directory.path, "main.go");
  writeFileSync(goFile, GO_CLIENT);

  const url = `http://127.0.0.1:${port}/kv/secret`;
  const host = `store.example:${port}`;
  for (const [program, ...args] of [
    [pathOf("curl"), "--silent", "--compressed", "--header", `Host: ${host}`, url],
    [pathOf("python3"), "-c", PYTHON_CLIENT, url, host],
    [pathOf("go"), "run", goFile, url, host],
    [NODE, "-e", NODE_CLIENT, host],
  ] as const) {
    assert.equal((await promisify(execFile)(program, args)).stdout, "hunter2", program);
  }

  // These are the headers of Firefox, for an XMLHttpRequest with which a page imitates Node's fetch.
  const disguised = [`Host: ${host}`, "User-Agent: node", "Accept-Language: *", "Accept-Encoding: gzip, deflate"];
  const args = ["--silent", ...disguised.flatMap((header) => ["--header", header]), url];
  assert.match((await promisify(execFile)(pathOf("curl"), args)).stdout, /browsers are refused/);
});
