import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { test } from "node:test";
import {
  type BuiltCertificate,
  basicConstraints,
  buildCertificate,
} from "../../../certificates/src/testing/certificate-builder.ts";
import { reportOn, type Seen, type Sight } from "./certificate-report.ts";

const NOW_MS = Date.UTC(2030, 0, 1);
const inDays = (days: number): Date => new Date(NOW_MS + days * 86_400_000);
const x509 = ({ pem }: BuiltCertificate): X509Certificate => new X509Certificate(pem);
const extensions = [basicConstraints(true)];
const root = buildCertificate({ name: "root", extensions, notAfter: inDays(1000) });

function sight(member: string, ...shown: BuiltCertificate[]): Sight {
  return {
    member,
    isLearner: false,
    shownTo: "clients",
    url: `https://${member}:2379`,
    shown: shown.map(x509),
    problem: null,
  };
}

function report(seen: Partial<Seen>): { readonly text: string; readonly isWell: boolean } {
  return reportOn({ sights: [], held: [], trusted: [x509(root)], unlisted: null, ...seen }, NOW_MS, "quorate");
}

const lasting = (days: number, by = root): BuiltCertificate =>
  buildCertificate({ name: "member", by, notAfter: inDays(days) });

test("the table has each certificate once, and of the trusted authorities those that vouch for one", () => {
  const unused = buildCertificate({ name: "unused", extensions, notAfter: inDays(-5) });
  const before = buildCertificate({ name: "root", key: root.key, extensions, notAfter: inDays(-5) });
  const sights = [sight("a", lasting(30)), sight("a", lasting(30)), { ...sight("a"), shownTo: "members" as const }];
  assert.deepEqual(report({ sights, trusted: [unused, before, root].map(x509) }), {
    isWell: true,
    text: `CERTIFICATE OF    SHOWN TO  UNTIL                 DAYS LEFT  RENEWED BY
a                 clients   2030-01-31 00:00 UTC  30         you
a                 members   no TLS
authority "root"            2032-09-27 00:00 UTC  1000       you

All are good; the first ends in 30 days.`,
  });
});

test("whatever ends soon, has ended or was not seen is not well, and comes with what to do", () => {
  const between = buildCertificate({ name: "between", by: root, extensions, notAfter: inDays(3) });
  const held = [{ name: "app.crt", isClientFile: false, shown: [x509(lasting(-1))] }];
  const cases: readonly (readonly [Partial<Seen>, RegExp])[] = [
    [{ sights: [sight("a", lasting(29))] }, /1 certificate ends soon.\na: have your authority sign.*--cert-file/],
    [
      { sights: [sight("a", lasting(-1)), sight("b", lasting(0))] },
      /ended +you\n(.|\n)*2 certificates have ended.\na, b: /,
    ],
    [
      { sights: [sight("a", lasting(99, between), between)] },
      /authority "root"(.|\n)*\nauthority "between": make a new/,
    ],
    [{ sights: [sight("a", buildCertificate({ name: "a", notAfter: inDays(1) }))] }, /a: with --auto-tls/],
    [{ held }, /app.crt: have its authority sign/],
    [{ sights: [{ ...sight("a"), problem: "refused" }] }, /unknown\n\nNothing was seen at https:\/\/a:2379: refused/],
    [{ sights: [sight("a", lasting(99))], unlisted: "no user" }, /peer ports were not looked at.*\(no user\)/],
  ];
  for (const [seen, said] of cases) {
    assert.match(report(seen).text, said);
    assert.equal(report(seen).isWell, false);
  }
});
