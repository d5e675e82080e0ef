import assert from "node:assert/strict";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { silentLog } from "@quorate/platform";
import {
  type BuiltCertificate,
  basicConstraints,
  buildCertificate,
} from "../../../certificates/src/testing/certificate-builder.ts";
import { MachineClock } from "../system/clock.ts";
import { noCredentials, tlsConfigFrom } from "../testing/certificates.ts";
import { expiriesOf } from "./certificate-expiry.ts";
import { Credentials } from "./credentials.ts";

const extensions = [basicConstraints(true)];
const endOf = (year: number): Date => new Date(Date.UTC(year, 0, 1));
const yearOf = (ms: number): number => new Date(ms).getUTCFullYear();
const root = buildCertificate({ name: "root", extensions, notAfter: endOf(2049) });

/** Returns the renewer and the expiry year of each certificate of a client port with these files. */
function expiries(
  t: TestContext,
  chain: readonly BuiltCertificate[],
  trusted: readonly BuiltCertificate[],
  isOwn = false,
): unknown[] {
  const directory = mkdtempSync(join(tmpdir(), "quorate-expiries-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const [own, ca] = [join(directory, "own.pem"), join(directory, "ca.pem")];
  writeFileSync(own, chain.map(({ pem }) => pem).join("") + chain[0]!.keyPem);
  writeFileSync(ca, trusted.map(({ pem }) => pem).join(""));
  const config = tlsConfigFrom("client", `--cert-file=${own}`, `--key-file=${own}`, `--trusted-ca-file=${ca}`);
  const ports = { client: new Credentials(config, new MachineClock(), silentLog), peer: noCredentials() };
  return expiriesOf(ports, isOwn ? directory : null).map(
    ({ renewer, fromMs, untilMs }) =>
      `${renewer} ${yearOf(untilMs)}${fromMs! > Date.now() ? `, from ${yearOf(fromMs!)}` : ""}`,
  );
}

test("the CA that expires first is reported, ignoring unrelated CAs and superseded CA certificates", (t) => {
  const between = buildCertificate({ name: "between", by: root, extensions, notAfter: endOf(2047) });
  const own = buildCertificate({ name: "own", by: between, notAfter: endOf(2048) });
  const unused = buildCertificate({ name: "unused", extensions, notAfter: endOf(2020) });
  const before = buildCertificate({ name: "root", key: root.key, extensions, notAfter: endOf(2021) });
  assert.deepEqual(expiries(t, [own, between], [unused, before, root]), ["operator 2048", "authority 2047"]);
});

test("a certificate in the built-in CA's directory is reported as renewed by its member", (t) => {
  const own = buildCertificate({ name: "own", by: root, notAfter: endOf(2048) });
  assert.deepEqual(expiries(t, [own, root], [root], true), ["member 2048"]);
});

test("a certificate that is not yet valid is reported, except for the next certificate of a CA whose current one is valid", (t) => {
  const notBefore = endOf(2045);
  const next = buildCertificate({
    name: "root",
    key: root.key,
    extensions,
    notBefore,
    notAfter: new Date(Date.UTC(2049, 11, 1)),
  });
  const own = buildCertificate({ name: "own", by: root, notAfter: endOf(2048) });
  const early = buildCertificate({ name: "own", by: root, notBefore, notAfter: endOf(2048) });
  assert.deepEqual(expiries(t, [early], [root]), ["operator 2048, from 2045", "authority 2049"]);
  assert.deepEqual(expiries(t, [own], [next]), ["operator 2048", "authority 2049, from 2045"]);
  assert.deepEqual(expiries(t, [own], [next, root]), ["operator 2048", "authority 2049"]);
  assert.deepEqual(expiries(t, [own, next], [next], true), ["member 2048, from 2045"]);
});
