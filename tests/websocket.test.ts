/**
 * etcd's JSON API over WebSockets, which browsers need to send while they read: by Node's client, by pages in Chromium, by clients
 * that do not read or go away, and beside etcd.
 */
import assert from "node:assert/strict";
import { createServer } from "node:http";
import { connect } from "node:net";
import { after, before, describe, it } from "node:test";
import { freePort } from "@quorate/local-cluster/free-ports";
import { withPage } from "./console/browser.ts";
import { ServerProcess, until, WAIT_TIMEOUT_MS } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";
import { enableUsers } from "./harness/rpc.ts";

interface Message {
  readonly result?: { readonly events?: readonly { readonly kv: { readonly value?: string } }[]; readonly ID?: string };
  readonly kvs?: readonly { readonly value?: string }[];
  readonly message?: string;
}

/** A WebSocket client that records the messages it receives. */
class Talk {
  readonly heard: string[] = [];
  readonly socket: WebSocket;
  closeCode: number | null = null;
  readonly #opened: Promise<unknown>;
  /** Called on every socket event, to wake a waiter. */
  #wake: () => void = () => {};

  constructor(endpoint: string, path: string, protocols: readonly string[] = []) {
    this.socket = new WebSocket(`ws://${endpoint}/v3/${path}`, [...protocols]);
    this.socket.onmessage = ({ data }) => {
      this.heard.push(data as string);
      this.#wake();
    };
    this.#opened = new Promise((resolve, reject) => {
      this.socket.onopen = resolve;
      this.socket.onerror = () => reject(new Error("the WebSocket could not be opened"));
    });
    this.socket.onclose = ({ code }) => {
      this.closeCode = code;
      this.#wake();
    };
  }

  async say(...messages: readonly object[]): Promise<this> {
    await this.#opened;
    for (const message of messages) this.socket.send(JSON.stringify(message));
    return this;
  }

  /** Resolves when `count` messages have been received. */
  async hears(count: number): Promise<Message[]> {
    await this.#until(`${count} messages`, () => this.heard.length >= count);
    return this.heard.map((text) => JSON.parse(text) as Message);
  }

  async closed(): Promise<number> {
    await this.#until("the end", () => this.closeCode !== null);
    return this.closeCode!;
  }

  async #until(what: string, isSo: () => boolean): Promise<void> {
    const deadline = Date.now() + WAIT_TIMEOUT_MS;
    while (!isSo()) {
      const leftMs = deadline - Date.now();
      if (leftMs <= 0) throw new Error(`waited in vain for ${what}; heard ${this.heard.length}: ${this.heard.at(-1)}`);
      await new Promise<void>((resolve) => {
        const timer = setTimeout(resolve, leftMs);
        this.#wake = () => {
          clearTimeout(timer);
          resolve();
        };
      });
    }
  }
}

async function put(endpoint: string, key: string, value: string): Promise<void> {
  const body = JSON.stringify({ key: btoa(key), value: btoa(value) });
  assert.equal((await fetch(`http://${endpoint}/v3/kv/put`, { method: "POST", body })).status, 200);
}

async function watcherCount(endpoint: string): Promise<number> {
  const metrics = await (await fetch(`http://${endpoint}/metrics`)).text();
  return Number(/^etcd_debugging_mvcc_watcher_total (\d+)$/m.exec(metrics)![1]);
}

/** Watches keys and renews leases. Returns all received messages, without cluster-specific values. */
async function conversation(endpoint: string): Promise<string[]> {
  const watch = new Talk(endpoint, "watch");
  await watch.say({ create_request: { key: btoa("w"), prev_kv: true } });
  await watch.hears(1);
  await put(endpoint, "w", "1");
  await watch.hears(2);
  await put(endpoint, "w", "2");
  await watch.hears(3);
  await watch.say({ create_request: { key: btoa("w"), watch_id: "7", start_revision: "2" } });
  await watch.hears(5);
  await watch.say({ cancel_request: { watch_id: 7 } });
  await watch.hears(6);
  await watch.say({ progress_request: {} });
  await watch.hears(7);
  const leases = new Talk(endpoint, "lease/keepalive");
  await leases.say({ ID: "1" }, { ID: 2 });
  await leases.hears(2);
  const wrong = new Talk(endpoint, "nothing");
  await wrong.say({});
  await wrong.hears(1);
  watch.socket.close(4000, "enough");
  leases.socket.close();
  const codes = [await watch.closed(), await leases.closed()];
  const texts = [...watch.heard, ...leases.heard, ...wrong.heard].map((text) =>
    JSON.stringify(JSON.parse(text)).replace(/"(cluster_id|member_id|raft_term)":"\d+"/g, '"$1":""'),
  );
  return [...texts, codes.join()];
}

describe("WebSockets", { timeout: 300_000 }, () => {
  let server: ServerProcess;
  before(async () => {
    server = await ServerProcess.quorate();
  });
  after(() => server.dispose());

  it("receive the same messages from Quorate as from etcd", { skip: without("etcd") }, async () => {
    const [etcd, quorate] = await Promise.all([ServerProcess.etcd(), ServerProcess.quorate()]);
    try {
      assert.deepEqual(await conversation(quorate.endpoint), await conversation(etcd.endpoint));
    } finally {
      await Promise.all([etcd.dispose(), quorate.dispose()]);
    }
  });

  it("carry messages of 2 MB", async () => {
    const value = btoa("x".repeat(1_500_000));
    const write = await new Talk(server.endpoint, "kv/put").say({ key: btoa("large"), value });
    assert.equal(await write.closed(), 1000);
    const read = await new Talk(server.endpoint, "kv/range").say({ key: btoa("large") });
    const [answer] = await read.hears(1);
    assert.ok(answer!.kvs![0]!.value === value, "the value comes back");
    assert.equal(await read.closed(), 1000);
  });

  it("report a message that is too large", async () => {
    const talk = await new Talk(server.endpoint, "kv/put").say({ key: btoa("k"), value: "A".repeat(16_000_000) });
    const [answer] = await talk.hears(1);
    assert.match(answer!.message!, /larger than/);
    assert.equal(await talk.closed(), 1000);
  });

  it("answer thousands of small messages in their order", async () => {
    const ids = Array.from({ length: 5000 }, (_, i) => `${i + 1}`);
    const talk = await new Talk(server.endpoint, "lease/keepalive").say(...ids.map((ID) => ({ ID })));
    const answers = await talk.hears(ids.length);
    assert.deepEqual(
      answers.map(({ result }) => result!.ID),
      ids,
    );
    talk.socket.close();
  });

  it("lose no event when their client reads late, and leave no watcher behind when it vanishes", async () => {
    const socket = connect(server.ports.client, "127.0.0.1");
    const request = Buffer.from(JSON.stringify({ create_request: { key: btoa("slow") } }));
    const handshake =
      "GET /v3/watch HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n" +
      "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n";
    // The first frame comes with the handshake; its mask is all zeros.
    socket.write(
      Buffer.concat([Buffer.from(handshake), Buffer.from([0x81, 0x80 | request.length, 0, 0, 0, 0]), request]),
    );
    let text = "";
    const reads = (wanted: RegExp): Promise<boolean> => until(`${wanted} is read`, () => wanted.test(text));
    socket.setEncoding("latin1").on("data", (chunk: string) => {
      text = (text + chunk).replace(/"value":"[^"]{100,}"/g, "");
    });
    await reads(/"created":true/);
    socket.pause();
    const count = 100;
    for (let i = 1; i <= count; i++) await put(server.endpoint, "slow", "x".repeat(300_000));
    socket.resume();
    await reads(new RegExp(`"version":"${count}"`));
    const versions = [...text.matchAll(/"version":"(\d+)"/g)].map(([, version]) => Number(version));
    assert.deepEqual(
      versions,
      Array.from({ length: count }, (_, i) => i + 1),
    );

    assert.equal(await watcherCount(server.endpoint), 1);
    socket.destroy();
    await until("the watcher has gone", async () => (await watcherCount(server.endpoint)) === 0);
  });

  it("are closed when the member stops", async () => {
    const member = await ServerProcess.quorate();
    try {
      const watch = await new Talk(member.endpoint, "watch").say({ create_request: { key: btoa("a") } });
      await watch.hears(1);
      await member.kill("SIGTERM");
      await watch.closed();
    } finally {
      await member.dispose();
    }
  });
});

/**
 * Runs in a page: watches a key, writes it and renews a lease over WebSockets. Returns the value that the watch saw.
 */
async function useFromPage(endpoint: string, protocols: readonly string[]): Promise<string> {
  const ask = (
    path: string,
    request: object,
    isAnswer: (text: string) => boolean,
    then?: () => void,
  ): Promise<string> =>
    new Promise((resolve) => {
      const socket = new WebSocket(`ws://${endpoint}/v3/${path}`, [...protocols]);
      socket.onopen = () => socket.send(JSON.stringify(request));
      socket.onerror = () => resolve("refused");
      socket.onmessage = ({ data }) => {
        const text = data as string;
        if (text.includes('"created":true')) then?.();
        if (!isAnswer(text) && !text.includes('"code"')) return;
        socket.close();
        resolve(text);
      };
    });
  const isAny = (): boolean => true;
  const lease = await ask("lease/keepalive", { ID: "1" }, isAny);
  if (!lease.includes('"ID":"1"')) return lease;
  const store = (): void => void ask("kv/put", { key: btoa("page"), value: btoa("hi") }, isAny);
  const event = await ask("watch", { create_request: { key: btoa("page") } }, (text) => text.includes("events"), store);
  return /"value":"([^"]*)"/.exec(event)?.[1] ?? event;
}

describe("WebSockets from web pages", { skip: without("chromium"), timeout: 300_000 }, () => {
  it("are allowed for the member's own origin and those in --cors, with a token as subprotocol or cookie", async (t) => {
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
    const use = (...protocols: readonly string[]): string =>
      `(${useFromPage})(${JSON.stringify(member.endpoint)}, ${JSON.stringify(protocols)})`;

    await withPage(async (page) => {
      page.expectError(/WebSocket|favicon/);
      const foreign = `http://localhost:${port}/`;
      for (const [url, seen] of [
        [`${base}/version`, btoa("hi")],
        [`http://127.0.0.1:${port}/`, btoa("hi")],
        // The same server by a name that makes it another origin.
        [foreign, "refused"],
      ] as const) {
        await page.open(url);
        assert.equal(await page.run(use()), seen, url);
      }

      const [name, password] = await enableUsers(base);
      const body = JSON.stringify({ name, password });
      const login = await fetch(`${base}/v3/auth/authenticate`, { method: "POST", body });
      const { token } = (await login.json()) as { token: string };
      await page.open(`${base}/version`);
      assert.match(await page.run(use()), /user name is empty/);
      assert.equal(await page.run(use("Bearer", token)), btoa("hi"));
      await page.run(`document.cookie = ${JSON.stringify(`token=${token}`)}`);
      assert.equal(await page.run(use()), btoa("hi"));
    });
  });
});
