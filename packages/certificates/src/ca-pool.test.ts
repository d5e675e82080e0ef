import assert from "node:assert/strict";
import { test } from "node:test";
import { caPoolFromPem, trustedByMember } from "./ca-pool.ts";
import { readCertificate } from "./certificate.ts";
import { element, objectId, Tag } from "./der.ts";
import { Purpose } from "./extensions.ts";
import { bytesIn, certificateOf } from "./pem.ts";
import { buildCertificate } from "./testing/certificate-builder.ts";

test("a client trusts the intact certificates of its CA file, and fails only if there is none", () => {
  const good = buildCertificate({ name: "good" });
  const other = buildCertificate({ name: "other" });
  const certificate = readCertificate(certificateOf(good.pem));
  for (const damaged of [
    other.pem.slice(0, 200),
    other.pem.replace(/^M.{9}/m, "!!!!!!!!!!"),
    "-----BEGIN CERTIFICATE-----\nMIIBAAAA\n-----END CERTIFICATE-----\n",
    other.pem.replace(/.{40}\n-----END/, "\n-----END"),
  ]) {
    for (const file of [`${good.pem}${damaged}`, `${damaged}\n${good.pem}`]) {
      assert.ok(caPoolFromPem(file).has(certificate), file);
    }
    assert.throws(() => caPoolFromPem(damaged), Error, damaged);
  }
});

test("OpenSSL trust settings are honored: a CA may be distrusted, or trusted only for email", () => {
  const { pem } = buildCertificate({ name: "noted" });
  const certificate = readCertificate(certificateOf(pem));
  const uses = (tag: number, ...ids: string[]): Buffer => element(tag, ...ids.map(objectId));
  const [trusted, rejected] = [Tag.Sequence, Tag.Explicit0];
  const MAIL = "1.3.6.1.5.5.7.3.4";
  for (const [notes, client, member] of [
    [[], true, true],
    [[uses(trusted, Purpose.Server)], true, true],
    [[uses(trusted, Purpose.Any)], true, true],
    [[uses(rejected, MAIL)], true, true],
    [[uses(trusted, Purpose.Client)], false, true],
    [[uses(rejected, Purpose.Server)], false, true],
    [[uses(trusted, MAIL)], false, false],
    [[uses(rejected, Purpose.Server, Purpose.Client, MAIL)], false, false],
    [[uses(trusted, Purpose.Server), uses(rejected, Purpose.Any)], false, false],
  ] as const) {
    const bytes = Buffer.concat([bytesIn(pem), ...(notes.length === 0 ? [] : [element(Tag.Sequence, ...notes)])]);
    const lines = bytes.toString("base64").replace(/.{64}(?=.)/g, "$&\n");
    const file = `-----BEGIN TRUSTED CERTIFICATE-----\n${lines}\n-----END TRUSTED CERTIFICATE-----\n`;
    const what = Buffer.concat(notes).toString("hex");
    const distrusted = /not trusted for TLS/;
    if (client) assert.ok(caPoolFromPem(file).has(certificate), what);
    else assert.throws(() => caPoolFromPem(file), distrusted, what);
    if (member) assert.equal(trustedByMember(file).length, 1, what);
    else assert.throws(() => trustedByMember(file), distrusted, what);
  }
});
