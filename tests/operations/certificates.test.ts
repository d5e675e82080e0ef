/**
 * A remote application connects with one client file, and certificates can be inspected and renewed, even after they
 * expire.
 */
import assert from "node:assert/strict";
import { createPrivateKey, createPublicKey, X509Certificate } from "node:crypto";
import { chmodSync, copyFileSync, readFileSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { alternativeNames, basicConstraints, buildCertificate } from "@quorate/certificates/testing";
import { decodeClientFile, encodeClientFile } from "@quorate/client/client-file";
import { BuiltInCa } from "../../packages/host/src/pki/built-in-ca.ts";
import { withoutNamespaces } from "../harness/network.ts";
import { MAIN, NODE, RunningCommand } from "../harness/processes.ts";
import { pathOf, without } from "../harness/programs.ts";
import { untilReported } from "./commands.ts";
import { expectExit, type Machine, Machines, QUORATE, READY, VOTES, Writer } from "./simulated-machines.ts";

const DAY_MS = 86_400_000;
const LAST_YEAR = { wallMs: () => Date.now() - 366 * DAY_MS, monotonicMs: () => 0 };

/** Runs a shell command line on the machine. */
function shell({ host, directory }: Machine, line: string, code = 0): Promise<string> {
  const script = `quorate() { "${NODE}" "${MAIN}" "$@"; }; ${line}`;
  // A pause of the machine would use up the default timeouts.
  const env = { ...process.env, ETCDCTL_COMMAND_TIMEOUT: "30s", ETCDCTL_DIAL_TIMEOUT: "30s" };
  return expectExit(new RunningCommand(...host.command("sh", ["-c", script]), { cwd: directory, env }), code);
}

describe("a cluster with a built-in CA", { skip: withoutNamespaces(), timeout: 300_000 }, () => {
  let machines: Machines;
  let writer: Writer;
  /** Three members, and the machine of a program. */
  let a: Machine, b: Machine, c: Machine, app: Machine;
  const fileOn = ({ directory }: Machine, name = "app.pem"): string => join(directory, name);
  const authorityOf = ({ dataDirectory }: Machine): BuiltInCa => new BuiltInCa(join(dataDirectory, "authority"));
  const memberPem = (machine: Machine): string => join(authorityOf(machine).directory, "member.pem");
  const scene = (name: string, play: () => Promise<void>, skip: string | false = false): unknown =>
    it(name, { skip }, () => machines.during(play));

  before(async () => {
    machines = new Machines();
    [a, b, c, app] = [await machines.add(), await machines.add(), await machines.add(), await machines.add()];
    await machines.during(async () => {
      await a.serve(["--address", a.address]).untilLogged(READY);
      await a.run("cluster client early --days 30");
      for (const each of [b, c]) await each.serve(["--join", a.token()]).untilLogged(VOTES);
      writeFileSync(fileOn(app), await b.run("cluster client app --out -"));
      writer = new Writer([`${a.address}:2379`], { file: fileOn(app) });
    });
  });
  after(async () => {
    await writer?.stop();
    await machines.dispose();
  });

  scene("authenticates commands on another machine, by a flag or an environment variable", async () => {
    assert.equal(await app.run("put greeting hello --client-file app.pem"), "OK\n");
    // The flag wins over ETCDCTL_ENDPOINTS, and its file may be a pipe, which can be read only once.
    const piped = "cat app.pem | ETCDCTL_ENDPOINTS=http://127.0.0.1:1 quorate get greeting --client-file /dev/stdin";
    assert.equal(await shell(app, piped), "greeting\nhello\n");
    const lines = [
      "export QUORATE_CLIENT_FILE=app.pem",
      "quorate exec --lock job -- echo held",
      "quorate snapshot save backup.db",
      `quorate endpoint health --endpoints ${c.address}:2379 2>&1`,
      'QUORATE_CLIENT_FILE="$(cat app.pem)" quorate cluster status',
    ];
    assert.match(
      await shell(app, lines.join(" && ")),
      /^held\nSnapshot saved.*\n.*\n\S+ is healthy.*\n\+(.|\n)*Everything is well/,
    );
    const replace = `cluster replace ${c.address} --with ${app.address} --dry-run --client-file app.pem`;
    assert.match(await app.run(replace, 1), /join tokens are created on the machine of a voter/);
  });

  scene("authenticates a program, with import and with require", async () => {
    const isCompiled = MAIN.endsWith(".js");
    const client = join(
      import.meta.dirname,
      "../..",
      isCompiled ? "dist/client/index" : "packages/client/src/index.ts",
    );
    const use = (given: string): string =>
      `const s = connect(${given}); s.put("k", "v").then(() => s.close()).then(() => console.log("in"))`;
    writeFileSync(
      fileOn(app, "a.mjs"),
      `import { connect } from "${client}${isCompiled ? ".js" : ""}"; ${use('{ file: "app.pem" }')}`,
    );
    writeFileSync(
      fileOn(app, "a.cjs"),
      `const { connect } = require("${client}${isCompiled ? ".cjs" : ""}"); ${use("")}`,
    );
    assert.equal(await shell(app, `"${NODE}" a.mjs && QUORATE_CLIENT_FILE=app.pem "${NODE}" a.cjs`), "in\nin\n");
  });

  const withoutEtcdctl = without("etcdctl");
  scene(
    "authenticates etcdctl with the files that --split writes",
    async () => {
      assert.equal(
        await shell(app, `eval "$(quorate cluster client --split app.pem)" && "${pathOf("etcdctl")}" put k v`),
        "OK\n",
      );
    },
    withoutEtcdctl,
  );

  scene("renews all members' certificates while clients write", async () => {
    const shown = await app.run("cluster certificates app.pem");
    assert.equal(shown.match(/^\S+ +(clients|members) .* 364 +the member itself$/gm)?.length, 6, shown);
    assert.match(shown, /\napp.pem +members .* 364 +you, with --renew\nCA "quorate \w+" +no expiry\n\nAll are valid/);
    assert.match(
      await app.run("cluster certificates --renew --yes --client-file app.pem", 1),
      /on the machine of a voter/,
    );
    const pems = (): string[] => [a, b, c].map((each) => readFileSync(memberPem(each), "latin1"));
    const old = pems();
    assert.match(
      await b.run("cluster certificates --renew --dry-run"),
      /^( {2}\d\. \S+ issues itself a new certificate.*\n){3}No member/,
    );
    assert.deepEqual(pems(), old);
    assert.equal((await b.run("cluster certificates --renew --yes")).match(/presents its new certificate/g)?.length, 3);
    assert.ok(pems().every((pem, i) => pem !== old[i]));
    await writer.untilWritten();
  });

  scene("renews a client file in place with the current endpoints, and rejects another cluster's file", async () => {
    const path = fileOn(a, "early.pem");
    chmodSync(path, 0o640);
    const old = readFileSync(path, "latin1");
    assert.match(await a.run("cluster client early", 1), /early.pem already exists/);
    const stranger = buildCertificate({ name: "root" });
    const forged = { ...decodeClientFile(old), key: stranger.key, certificate: new X509Certificate(stranger.pem) };
    writeFileSync(fileOn(a, "forged.pem"), encodeClientFile(forged));
    assert.match(
      await a.run("cluster certificates --renew early.pem forged.pem --yes", 1),
      /forged.pem is of another cluster/,
    );
    assert.equal(readFileSync(path, "latin1"), old);
    assert.match(
      await a.run("cluster certificates --renew early.pem --yes"),
      /for early, valid for 30 days, and the addresses/,
    );
    assert.equal(decodeClientFile(readFileSync(path)).endpoints.length, 3);
    assert.equal(statSync(path).mode & 0o777, 0o640);
  });

  scene("recovers with two commands after all certificates have expired", async () => {
    const own = authorityOf(a).identify("app", 365 * DAY_MS, LAST_YEAR);
    const file = {
      ...decodeClientFile(readFileSync(fileOn(app))),
      key: createPrivateKey(own),
      certificate: new X509Certificate(own),
    };
    for (const machine of [a, app]) writeFileSync(fileOn(machine), encodeClientFile(file));
    assert.match(await app.run("get k --client-file app.pem", 128), /app.pem expired on .*certificates --renew/);
    assert.match(
      await app.run("cluster certificates app.pem", 1),
      /app.pem +members .* expired(.|\n)*certificates --renew app.pem/,
    );
    for (const machine of [a, b, c]) {
      const authority = authorityOf(machine);
      writeFileSync(
        memberPem(machine),
        authority.certify(createPublicKey(authority.memberKey()), machine.address, LAST_YEAR),
      );
    }
    assert.match(await a.run("cluster certificates --renew --yes"), /All are valid/);
    await a.run("cluster certificates --renew app.pem --yes");
    copyFileSync(fileOn(a), fileOn(app));
    assert.equal(await app.run("put morning good --client-file app.pem"), "OK\n");
  });

  scene(
    "finds the other members by the cached member list when the local member is down, and clients fail over",
    async () => {
      await a.kill();
      const shown = await a.run("cluster certificates", 1);
      assert.equal(shown.match(/the member itself/g)?.length, 4, shown);
      assert.match(shown, new RegExp(`No certificate was received from https://${a.address}:2380`));
      assert.match(await a.run("cluster client late"), /^Wrote late.pem/);
      assert.match(await a.run("snapshot save backup.db --client-file late.pem"), /^Snapshot saved/);
    },
  );
});

for (const kind of ["Quorate", "etcd"] as const) {
  const skip = withoutNamespaces() || (kind === "etcd" && without("etcd 3.6"));
  it(`members of ${kind} with expired certificates are detected, and the suggested fix works`, {
    skip,
    timeout: 300_000,
  }, async (t) => {
    const machines = new Machines();
    t.after(() => machines.dispose());
    const [a, b, desk] = [await machines.add(), await machines.add(), await machines.add()];
    const authority = buildCertificate({ name: "ours", extensions: [basicConstraints(true)] });
    const provide = ({ address, directory }: Machine, days: number): void => {
      const extensions = [alternativeNames(`IP:${Buffer.from(address.split(".").map(Number)).toString("hex")}`)];
      const own = buildCertificate({
        name: address,
        by: authority,
        extensions,
        notAfter: new Date(Date.now() + days * DAY_MS),
      });
      writeFileSync(join(directory, "own.pem"), own.pem + own.keyPem);
      writeFileSync(join(directory, "ca.pem"), authority.pem);
    };
    await machines.during(async () => {
      for (const machine of [a, b, desk]) provide(machine, 100);
      const cluster = `--initial-cluster=a=https://${a.address}:2380,b=https://${b.address}:2380`;
      for (const [name, machine] of Object.entries({ a, b })) {
        const [peer, client] = [2380, 2379].map((port) => `https://${machine.address}:${port}`);
        const urls = [
          `--listen-peer-urls=${peer}`,
          `--initial-advertise-peer-urls=${peer}`,
          `--listen-client-urls=${client}`,
        ];
        const tls = ["--", "--peer-"].flatMap((port) => [
          `${port}cert-file=own.pem`,
          `${port}key-file=own.pem`,
          `${port}trusted-ca-file=ca.pem`,
        ]);
        // One of the members aborts the handshake of clients that present no certificate.
        const version = `--tls-max-version=TLS1.${name === "a" ? 3 : 2}`;
        machine.server = kind === "etcd" ? [pathOf("etcd")] : QUORATE;
        machine.serve([`--name=${name}`, cluster, ...urls, `--advertise-client-urls=${client}`, ...tls, version]);
      }
      await Promise.all([a.untilLogged(READY), b.untilLogged(READY)]);
      const bare = `cluster certificates --endpoints=${a.address}:2379`;
      const asked = `${bare} --cacert=ca.pem --cert=own.pem --key=own.pem`;
      const untilSaid = (text: RegExp): Promise<unknown> =>
        untilReported(() => desk.type(...asked.split(" ")).end(), text);
      assert.match(await desk.run(asked), /\nown.pem +members .* 99 +you\nCA "ours" .*\n\nAll are valid/);

      for (const machine of [a, b]) provide(machine, -1);
      await untilSaid(/4 certificates have expired.\na, b: have your CA sign/);
      assert.match(
        await desk.run(`${bare},${b.address}:2379`, 1),
        /2 certificates have expired(.|\n)*peer ports were not checked/,
      );
      if (kind === "Quorate") assert.match(await b.run("cluster certificates", 1), /4 certificates have expired/);
      assert.match(await desk.run(`${asked} --renew --yes`, 1), /only you can renew them.\na, b: .*--peer-cert-file/);

      for (const machine of [a, b]) provide(machine, 100);
      await untilSaid(/All are valid/);
    });
  });
}
