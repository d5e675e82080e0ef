/**
 * TLS between the members of a cluster, as an operator sets it up: certificates made by openssl, flags on the command line,
 * real processes.
 */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { allocateMembers, ServerProcess, until } from "./harness/processes.ts";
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
});
