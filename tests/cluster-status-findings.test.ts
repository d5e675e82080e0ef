/**
 * Tests `quorate cluster status` on real members with real problems: certificates that expire in twenty hours, a leader
 * whose WAL writes take 1.5 s, and a wrong clock. Also checks the alert rules and dashboard in packaging/monitoring
 * against the metrics that members serve.
 */
import assert from "node:assert/strict";
import { mkdtempSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { MemberProcess } from "@quorate/local-cluster/member-process";
import { parse } from "yaml";
import {
  alternativeNames,
  basicConstraints,
  buildCertificate,
  ecKey,
} from "../packages/certificates/src/testing/certificate-builder.ts";
import { type ClusterReport, diagnose } from "../packages/health/src/index.ts";
import {
  allocateMembers,
  type CommandResult,
  freePorts,
  MAIN,
  NODE,
  RunningCommand,
  runQuorate,
  ServerProcess,
  until,
} from "./harness/processes.ts";
import { Calls } from "./harness/rpc.ts";
import { HEALTHY, LIMITS, WITNESS } from "./monitoring/series.ts";

const HOUR_MS = 3_600_000;
const MONITORING = join(import.meta.dirname, "../packaging/monitoring");

/**
 * A preload script for fault injection. While the file $TROUBLES.disk exists, the member's durable writes are slow.
 * While $TROUBLES.clock exists, its clock is ahead.
 */
const TROUBLES = `
const fs = require("node:fs");
const has = (trouble) => fs.existsSync(process.env.TROUBLES + "." + trouble);
const [write, now] = [fs.write, Date.now];
fs.write = (...args) => (has("disk") ? void setTimeout(write, 1500, ...args) : write(...args));
Date.now = () => now() + (has("clock") ? 300_000 : 0);
`;

describe("three members", () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-diagnosis-"));
  const fileOf = (name: string): string => join(directory, name);
  const authority = buildCertificate({ name: "ours", extensions: [basicConstraints(true)] });
  const key = ecKey();
  const members: ServerProcess[] = [];

  const certify = (hours: number): void => {
    const notAfter = new Date(Date.now() + hours * HOUR_MS);
    const own = buildCertificate({
      name: "member",
      by: authority,
      key,
      notAfter,
      extensions: [alternativeNames("IP:7f000001")],
    });
    writeFileSync(fileOf("new.pem"), own.pem + own.keyPem);
    renameSync(fileOf("new.pem"), fileOf("own.pem"));
  };
  const status = (...flags: string[]): Promise<CommandResult> =>
    runQuorate(["cluster", "status", `--endpoints=${members[0]!.endpoint}`, ...flags]);
  /** Returns the titles of the findings that the console shows, without spawning a command. */
  const found = async (): Promise<string> => {
    const report = (await (await fetch(`http://${members[0]!.endpoint}/ui/cluster.json`)).json()) as ClusterReport;
    return diagnose(report, Date.now())
      .findings.map(({ title }) => title)
      .join("\n");
  };
  const untilWell = (): Promise<unknown> => until("status finds all well", async () => (await status()).code === 0);

  before(async () => {
    certify(20);
    writeFileSync(fileOf("ca.pem"), authority.pem);
    writeFileSync(fileOf("troubles.cjs"), TROUBLES);
    const cluster = await allocateMembers(3);
    const flags = [
      ...["cert-file", "key-file"].map((flag) => `--peer-${flag}=${fileOf("own.pem")}`),
      `--peer-trusted-ca-file=${fileOf("ca.pem")}`,
      // A leader whose WAL write takes longer than this steps down.
      "--election-timeout=3000",
    ];
    for (const { name, ports } of cluster) {
      const environment = {
        NODE_OPTIONS: `--require ${JSON.stringify(fileOf("troubles.cjs"))}`,
        TROUBLES: fileOf(name),
      };
      members.push(
        await ServerProcess.quorate({
          name,
          ports,
          cluster,
          flags,
          environment,
          hasPeerTls: true,
          waitUntilReady: false,
        }),
      );
    }
    await Promise.all(members.map((member) => member.untilReady()));
  });
  after(async () => {
    await Promise.all(members.map((member) => member.dispose()));
    rmSync(directory, { recursive: true });
  });

  it("certificates that expire in twenty hours are reported, and a watch sees new files resolve the finding", async () => {
    const { code, stdout } = await status();
    assert.equal(code, 1, stdout);
    assert.match(
      stdout,
      /^Degraded: 3 certificates expire soon, the first within a day\. .*m1, m2, m3\. Put the new files/m,
    );
    assert.match(stdout, /^ {2}.* cluster certificates --endpoints=/m);
    const watch = new RunningCommand(NODE, [
      MAIN,
      "cluster",
      "status",
      "--watch",
      `--endpoints=${members[0]!.endpoint}`,
    ]);
    try {
      await watch.untilLineStartsWith("Degraded: 3 certificates");
      certify(31 * 24);
      await watch.untilLineStartsWith("Everything is well");
      assert.ok(!watch.output.includes("\x1b"), "a pipe gets plain text");
      assert.equal((await watch.stop("SIGINT")).code, 0, "it ends with the code of its last look");
    } finally {
      await watch.stop();
    }
  });

  it("a leader with a slow WAL and a wrong clock are reported, and the suggested command transfers leadership", async (t) => {
    const leaderNow = (): Promise<ServerProcess> =>
      until("one leads", async () => {
        const seen: { name: string; role: string }[] = JSON.parse((await status("-w", "json")).stdout).members;
        return members.find(({ name }) => seen.some((each) => each.name === name && each.role === "leader"));
      });
    const slow = await leaderNow();
    const calls = new Calls(slow.ports.client);
    t.after(() => calls.close());
    const troubles = [fileOf(`${slow.name}.disk`), fileOf("m2.clock")];
    for (const file of troubles) writeFileSync(file, "");
    const isFoundWhileWriting = async (isIt: (titles: string) => boolean): Promise<boolean> => {
      await calls.put("k");
      return isIt(await found());
    };
    await until("the console has both", () =>
      isFoundWhileWriting((titles) => /The WAL of .* takes \d\.\d s(.|\n)*The clock/.test(titles)),
    );

    const { code, stdout } = await status();
    assert.equal(code, 1, stdout);
    assert.match(
      stdout,
      new RegExp(`^Degraded: The WAL of ${slow.name}, the leader, takes \\d+\\.\\d s for each write; the other`, "m"),
    );
    assert.match(stdout, /^Degraded: The clock of m2 is 5 min ahead of the other members'/m);
    rmSync(troubles[1]!);
    const [, advised] = / (ctl .*move-leader .*)$/m.exec(stdout)!;
    assert.match(
      (await runQuorate([...advised!.split(" "), "--command-timeout=30s"])).stdout,
      /^Leadership transferred/,
    );
    assert.notEqual(await leaderNow(), slow);

    rmSync(troubles[0]!);
    await until("the console has neither", () => isFoundWhileWriting((titles) => !/takes|clock/.test(titles)));
    await untilWell();
  });

  it("every series in the alert rules and the dashboard is served", async (t) => {
    const rules: { expr: string }[] = parse(readFileSync(join(MONITORING, "alerts.yml"), "utf8")).groups.flatMap(
      (group: { rules: unknown[] }) => group.rules,
    );
    const queries: { expr: string }[] = JSON.parse(
      readFileSync(join(MONITORING, "dashboard.json"), "utf8"),
    ).panels.flatMap(({ targets = [] }) => targets);
    const named = new Set(
      [...rules, ...queries].flatMap(({ expr }) => expr.match(/\b(quorate|etcd|grpc_server|process|os)_\w+/g) ?? []),
    );
    assert.ok(named.has("quorate_findings"));
    // The series of a request type appears with its first request.
    assert.equal((await runQuorate(["ctl", `--endpoints=${members[0]!.endpoint}`, "put", "k", "v"])).code, 0);
    const metrics = async (at = members[0]!): Promise<string> => (await fetch(`http://${at.endpoint}/metrics`)).text();
    await until("a probe was answered", async () => (await metrics()).includes("quorate_peer_clock_ahead_seconds"));
    const backingUp = await ServerProcess.quorate({
      flags: [`--backup-to=${fileOf("backups")}`, "--backup-continuous", "--unsafe-no-fsync"],
    });
    t.after(() => backingUp.dispose());
    const observer = await ServerProcess.quorate({ name: "o1", cluster: [backingUp], flags: ["--observer"] });
    t.after(() => observer.dispose());
    const ports = await freePorts();
    const [clientUrl, peerUrl] = [`http://127.0.0.1:${ports.client}`, `https://127.0.0.1:${ports.peer}`];
    const withCa = new MemberProcess("with-ca", { keptLogCharacters: 100_000 });
    t.after(() => withCa.end("SIGKILL"));
    const args = [
      ...[MAIN, "serve", "--address=127.0.0.1", `--data-dir=${fileOf("with-ca")}`, "--unsafe-no-fsync"],
      ...[`--listen-client-urls=${clientUrl}`, `--advertise-client-urls=${clientUrl}`],
      ...[`--listen-peer-urls=${peerUrl}`, `--initial-advertise-peer-urls=${peerUrl}`],
      `--audit-log=${fileOf("audit.log")}`,
    ];
    withCa.launch({ program: NODE, args });
    await until("the member with a CA is ready", () => withCa.log.includes("ready to serve client requests"));
    const ofWithCa = await (await fetch(`${clientUrl}/metrics`)).text();
    const text = `${await metrics()}${await metrics(backingUp)}${await metrics(observer)}${ofWithCa}`;
    // witness-operations.test.ts checks the series of a cluster that has a witness.
    assert.doesNotMatch(text, /quorate_witness/);
    const served = new Set(text.match(/^\w+/gm));
    const elsewhere = Object.keys({ ...WITNESS, ...LIMITS });
    assert.deepEqual(
      [...named].filter((name) => !served.has(name) && !elsewhere.some((series) => series.split("{")[0] === name)),
      [],
    );
    // The rules' own tests prove nothing unless their input has the labels of a real member. Ids and bucket limits may differ.
    const shapeOf = (series: string): string => series.replaceAll(/\b(To|le)="[^"]*"/g, "$1");
    const shapes = new Set(text.match(/^\w+(\{.*\})?/gm)!.map(shapeOf));
    assert.deepEqual(
      Object.keys(HEALTHY).filter(
        (series) => series !== "up" && !elsewhere.includes(series) && !shapes.has(shapeOf(series)),
      ),
      [],
    );
  });
});
