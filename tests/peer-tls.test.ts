/**
 * TLS between the members of a cluster, as an operator sets it up: certificates made by openssl, flags on the command line,
 * real processes.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { get } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { CertificateMaker } from "../packages/host/src/testing/certificates.ts";
import { allocateMembers, freePorts, ServerProcess, until } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";
import { Calls } from "./harness/rpc.ts";

const directory = mkdtempSync(join(tmpdir(), "quorate-peer-tls-"));
const servers: ServerProcess[] = [];
after(async () => {
  for (const server of servers) await server.dispose();
  rmSync(directory, { recursive: true, force: true });
});

/** Issues a certificate for 127.0.0.1 from the CA, valid for both client and server authentication. */
function makeCertificate(name: string, commonName: string): { cert: string; key: string } {
  const path = (suffix: string): string => join(directory, `${name}.${suffix}`);
  const openssl = (...args: string[]): void => {
    execFileSync("openssl", args, { stdio: "ignore" });
  };
  writeFileSync(path("ext"), "subjectAltName=IP:127.0.0.1\nextendedKeyUsage=serverAuth,clientAuth\n");
  openssl(
    "req",
    "-newkey",
    "rsa:2048",
    "-nodes",
    "-keyout",
    path("key"),
    "-out",
    path("csr"),
    "-subj",
    `/CN=${commonName}`,
  );
  const ca = ["-CA", join(directory, "ca.crt"), "-CAkey", join(directory, "ca.key"), "-CAcreateserial"];
  openssl("x509", "-req", "-in", path("csr"), ...ca, "-days", "2", "-out", path("crt"), "-extfile", path("ext"));
  return { cert: path("crt"), key: path("key") };
}

describe("TLS between members", { skip: without("openssl") }, () => {
  test("a cluster forms and works over TLS, and rejects a certificate with another name", async () => {
    const authority = [
      "-keyout",
      join(directory, "ca.key"),
      "-out",
      join(directory, "ca.crt"),
      "-subj",
      "/CN=authority",
    ];
    execFileSync("openssl", ["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "2", ...authority], {
      stdio: "ignore",
    });
    const good = makeCertificate("member", "member");
    const stranger = makeCertificate("stranger", "stranger");
    const cluster = await allocateMembers(3);
    const start = (at: number, { cert, key }: { cert: string; key: string }): Promise<ServerProcess> =>
      ServerProcess.quorate({
        ...cluster[at]!,
        cluster,
        hasPeerTls: true,
        waitUntilReady: false,
        flags: [
          `--peer-cert-file=${cert}`,
          `--peer-key-file=${key}`,
          `--peer-trusted-ca-file=${join(directory, "ca.crt")}`,
          "--peer-client-cert-auth",
          "--peer-cert-allowed-cn=member",
        ],
      });
    servers.push(await start(0, good), await start(1, good), await start(2, stranger));
    const [a, b, c] = servers as [ServerProcess, ServerProcess, ServerProcess];
    await Promise.all([a.untilReady(), b.untilReady()]);
    const toA = new Calls(a.ports.client);
    const toB = new Calls(b.ports.client);
    await toA.put("k", "v");
    assert.equal(await toB.get("k"), "v");
    toA.close();
    toB.close();
    const refusal = /rejected connection on peer endpoint.*client certificate authentication failed/;
    await until("the stranger is refused", () => refusal.test(a.log));
    assert.doesNotMatch(c.log, /ready to serve client requests/);
  });

  test("a file in the style of many Kubernetes tutorials starts a member that requires peer certificates", async (t) => {
    const maker = new CertificateMaker(mkdtempSync(join(directory, "tutorial-")));
    maker.ca("ca");
    maker.certificate("etcd", { names: "IP:127.0.0.1" });
    const [ca, cert, key] = [maker.path("ca"), maker.path("etcd"), maker.path("etcd", "key")];
    const ports = await freePorts();
    const [client, peer] = [`http://127.0.0.1:${ports.client}`, `https://127.0.0.1:${ports.peer}`];
    const files = `ca-file: '${ca}'\n  cert-file: '${cert}'\n  key-file: '${key}'\n  trusted-ca-file: '${ca}'\n  auto-tls: true`;
    const text = `data-dir: ${maker.directory}/data
listen-peer-urls: '${peer}'
initial-advertise-peer-urls: '${peer}'
listen-client-urls: '${client}'
advertise-client-urls: '${client}'
discovery:
discovery-fallback: 'proxy'
enable-v2: true
proxy: 'off'
proxy-failure-wait: 5000
client-transport-security:
  ${files}
  client-cert-auth: true
peer-transport-security:
  ${files}
  peer-client-cert-auth: true
debug: false
log-package-levels:
log-output: default
`;
    const path = maker.path("etcd.config", "yml");
    writeFileSync(path, text);
    const server = await ServerProcess.quorate({ ports, flags: [`--config-file=${path}`] });
    t.after(() => server.dispose());
    assert.match(server.log, /peer-transport-security.peer-client-cert-auth asks for protection, so it applies/);
    const version = (tls: object) =>
      once(get(`${peer}/version`, { agent: false, ca: readFileSync(ca), ...tls }), "response");
    await assert.rejects(version({}));
    const [response] = await version({ cert: readFileSync(cert), key: readFileSync(key) });
    assert.equal(response.resume().statusCode, 200);
  });
});
