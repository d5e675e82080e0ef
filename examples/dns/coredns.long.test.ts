/**
 * Checks the resolver against coredns.txt, which has keys, questions, and the answers of CoreDNS's etcd plugin. If
 * COREDNS is set, that binary is tested too.
 */
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import { connect, json } from "@quorate/client";
import { startMember } from "@quorate/library";
import { freePort } from "@quorate/local-cluster/free-ports";
import { type Answer, decode, encode, type OptAnswer, type RecordType, type StringAnswer } from "dns-packet";
import { respond } from "./messages.ts";
import { PREFIX } from "./names.ts";
import { Resolver } from "./resolver.ts";
import { readService } from "./service.ts";
import { ServiceDirectory } from "./service-directory.ts";

const ZONES = ["example.local", "10.in-addr.arpa"];
const COREDNS = process.env.COREDNS;
const RCODES: Readonly<Record<number, string>> = { 2: "SERVFAIL", 3: "NXDOMAIN", 5: "REFUSED" };

const expected = readFileSync(join(import.meta.dirname, "coredns.txt"), "utf8");

/** An EDNS option that allows large responses. */
const EDNS: OptAnswer = {
  type: "OPT",
  name: ".",
  udpPayloadSize: 16_384,
  extendedRcode: 0,
  ednsVersion: 0,
  flags: 0,
  flag_do: false,
  options: [],
};

type Ask = (request: Buffer) => Buffer | Promise<Buffer>;

describe("questions are answered as coredns.txt says", async () => {
  const member = await startMember();
  const store = connect(member.clientUrls);
  after(async () => {
    await store.close();
    await member.close();
  });
  await store.putAll(
    Object.fromEntries([...expected.matchAll(/^(\/\S+) +(.+)$/gm)].map(([, key, value]) => [key!, value!])),
  );

  it("by the example, except that a name without any valid value does not exist", async () => {
    const invalid: string[] = [];
    await using names = await store.replica(PREFIX, {
      codec: json(readService),
      onInvalid: (_, { key }) => invalid.push(key),
    });
    const resolver = new Resolver(new ServiceDirectory(names), ZONES);
    const ask: Ask = (request) => respond(request, (question) => resolver.resolve(question))!;
    const answers = expected.replaceAll("  SERVFAIL", "  NXDOMAIN");
    assert.equal(await transcript(ask), answers);
    assert.deepEqual(invalid, [`${PREFIX}local/example/bad/json`, `${PREFIX}local/example/bad/port`]);

    // After a typo, a name keeps its last valid value.
    const key = store.key(`${PREFIX}local/example/one`);
    const { previous } = await key.put('{"host":10.0.0.9}', { previous: true });
    try {
      await names.sync();
      assert.equal(await transcript(ask), answers);
      assert.equal(invalid.at(-1), key.name);
    } finally {
      await key.put(previous!.value);
    }
  });

  it("by CoreDNS", { skip: COREDNS === undefined && "the variable COREDNS names no CoreDNS" }, async () => {
    await withCoreDns(COREDNS!, member.clientUrls[0]!, async (ask) => assert.equal(await transcript(ask), expected));
  });
});

/** The text of coredns.txt with the answers that `ask` gives. */
async function transcript(ask: Ask): Promise<string> {
  const lines: string[] = [];
  for (const line of expected.split("\n")) {
    if (!line.startsWith("  ")) lines.push(line);
    const [, name, type] = /^\? (\S+) (\S+)$/.exec(line) ?? [];
    if (name === undefined) continue;
    const question = { name, type: type as RecordType };
    const response = decode(await ask(encode({ type: "query", id: 1, questions: [question], additionals: [EDNS] })));
    const rcode = response.flags! & 15;
    if (rcode !== 0) lines.push(`  ${RCODES[rcode]}`);
    lines.push(...response.answers!.map((record) => `  ${lineOf(record)}`));
    lines.push(...response.authorities!.map((record) => `  authority: ${lineOf(record)}`));
    lines.push(
      ...response.additionals!.filter(({ type }) => type !== "OPT").map((record) => `  also: ${lineOf(record)}`),
    );
  }
  return lines.join("\n");
}

function lineOf(record: Answer): string {
  const { name, type, ttl, data } = record as StringAnswer;
  const parts =
    typeof data === "string"
      ? [data]
      : Object.entries(data).map(([part, value]) => (part === "serial" ? "..." : value));
  return [name, ttl, type, ...parts].join(" ");
}

/** Runs CoreDNS with only its etcd plugin, for the duration of `use`. */
async function withCoreDns(program: string, storeUrl: string, use: (ask: Ask) => Promise<void>): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), "quorate-coredns-"));
  const port = await freePort();
  writeFileSync(
    join(folder, "Corefile"),
    `${ZONES.join(" ")} {\n bind 127.0.0.1\n etcd {\n  endpoint ${storeUrl}\n }\n}\n`,
  );
  const coredns = spawn(program, [`-dns.port=${port}`], { cwd: folder, stdio: ["ignore", "ignore", "inherit"] });
  try {
    await use((request) => askUntilAnswered(request, port));
  } finally {
    coredns.kill();
    rmSync(folder, { recursive: true });
  }
}

/** Retries a query, since CoreDNS may still be starting and packets may be lost. */
async function askUntilAnswered(request: Buffer, port: number): Promise<Buffer> {
  const socket = createSocket("udp4");
  const ask = (): void => socket.send(request, port, "127.0.0.1");
  const asking = setInterval(ask, 250);
  ask();
  const [response] = await once(socket, "message");
  clearInterval(asking);
  socket.close();
  return response;
}
