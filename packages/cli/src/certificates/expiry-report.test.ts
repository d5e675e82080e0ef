import assert from "node:assert/strict";
import { createPublicKey, X509Certificate } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import { certificatesIn } from "../../../certificates/src/pem.ts";
import {
  type BuiltCertificate,
  basicConstraints,
  buildCertificate,
} from "../../../certificates/src/testing/certificate-builder.ts";
import { asLegacy } from "../../../host/src/testing/legacy-certificates.ts";
import {
  type CertificateFile,
  type CertificateInventory,
  type PresentedCertificates,
  reportOn,
} from "./expiry-report.ts";
import { type LocalCa, trustOf } from "./trust-check.ts";

const NOW_MS = Date.UTC(2030, 0, 1);
const inDays = (days: number): Date => new Date(NOW_MS + days * 86_400_000);
const x509 = ({ pem }: BuiltCertificate): X509Certificate => new X509Certificate(pem);
const extensions = [basicConstraints(true)];
const root = buildCertificate({ name: "root", extensions, notAfter: inDays(1000) });

function presented(member: string, ...chain: BuiltCertificate[]): PresentedCertificates {
  return {
    member,
    isLearner: false,
    presentedTo: "clients",
    url: `https://${member}:2379`,
    chain: chain.map(x509),
    problem: null,
  };
}

function report(
  seen: Partial<CertificateInventory>,
  local: LocalCa | null = null,
): { readonly text: string; readonly isHealthy: boolean } {
  const all = { presentations: [], files: [], trusted: [x509(root)], memberListError: null, ...seen };
  const { lines, isHealthy } = reportOn({ ...all, trust: trustOf(all, local, "quorate") }, NOW_MS, "quorate");
  return { text: lines.join("\n"), isHealthy };
}

const lasting = (days: number, by = root): BuiltCertificate =>
  buildCertificate({ name: "member", by, notAfter: inDays(days) });

test("the table lists each certificate once, and only those trusted CAs that have issued one", () => {
  const unused = buildCertificate({ name: "unused", extensions, notAfter: inDays(-5) });
  const before = buildCertificate({ name: "root", key: root.key, extensions, notAfter: inDays(-5) });
  const presentations = [
    presented("a", lasting(30)),
    presented("a", lasting(30)),
    { ...presented("a"), presentedTo: "members" as const },
  ];
  assert.deepEqual(report({ presentations, trusted: [unused, before, root].map(x509) }), {
    isHealthy: true,
    text: `CERTIFICATE OF  SHOWN TO  UNTIL                 DAYS LEFT  RENEWED BY
a               clients   2030-01-31 00:00 UTC  30         you
a               members   no TLS
CA "root"                 2032-09-27 00:00 UTC  1000       you

All are valid; the first expires in 30 days.`,
  });
});

test("a certificate that expires soon, has expired or could not be retrieved is unhealthy, and comes with advice", () => {
  const between = buildCertificate({ name: "between", by: root, extensions, notAfter: inDays(3) });
  const files = [{ name: "app.crt", isClientFile: false, chain: [x509(lasting(-1))] }];
  const cases: readonly (readonly [Partial<CertificateInventory>, RegExp])[] = [
    [
      { presentations: [presented("a", lasting(29))] },
      /1 certificate expires soon.\na: have your CA sign.*--cert-file/,
    ],
    [
      { presentations: [presented("a", lasting(-1)), presented("b", lasting(0))] },
      /expired +you\n(.|\n)*2 certificates have expired.\na, b: /,
    ],
    [{ presentations: [presented("a", lasting(99, between), between)] }, /CA "root"(.|\n)*\nCA "between": make a new/],
    [{ presentations: [presented("a", buildCertificate({ name: "a", notAfter: inDays(1) }))] }, /a: with --auto-tls/],
    [{ files }, /app.crt: have its CA sign/],
    [
      { presentations: [{ ...presented("a"), problem: "refused" }] },
      /unknown\n\nNo certificate was received from https:\/\/a:2379: refused/,
    ],
    [
      { presentations: [presented("a", lasting(99))], memberListError: "no user" },
      /peer ports were not checked.*\(no user\)/,
    ],
  ];
  for (const [seen, said] of cases) {
    assert.match(report(seen).text, said);
    assert.equal(report(seen).isHealthy, false);
  }
});

test("a certificate that is not yet valid is unhealthy, whether it belongs to a member, a CA or a file", () => {
  const notBefore = inDays(2);
  const early = buildCertificate({ name: "member", by: root, notBefore });
  const earlyRoot = buildCertificate({ name: "root", key: root.key, extensions, notBefore });
  const presentations = [presented("a", lasting(99))];
  const cases: readonly (readonly [Partial<CertificateInventory>, RegExp])[] = [
    [{ presentations: [presented("a", early)] }, /\na: have your CA sign/],
    [{ presentations, trusted: [x509(earlyRoot)] }, /\nCA "root": make a new/],
    [{ presentations, files: [{ name: "app.crt", isClientFile: false, chain: [x509(early)] }] }, /\napp.crt: have its/],
  ];
  for (const [seen, advice] of cases) {
    const { text, isHealthy } = report(seen);
    assert.match(
      text,
      /not yet valid +you\n(.|\n)*1 certificate is not valid until 2030-01-03 00:00 UTC. If it is 2030-01-01/,
    );
    assert.match(text, advice);
    assert.equal(isHealthy, false);
  }
  assert.equal(report({ presentations, trusted: [earlyRoot, root].map(x509) }).isHealthy, true);
});

test("an operator-supplied file is reported as unverified unless it shares the members' CA", () => {
  const presentations = [presented("a", lasting(99))];
  const files = (by: BuiltCertificate): CertificateFile[] => [
    { name: "app.crt", isClientFile: false, chain: [x509(lasting(99, by))] },
  ];
  assert.match(report({ presentations, files: files(root) }).text, /All are valid; the first expires in 99 days.$/);
  const other = buildCertificate({ name: "other", extensions });
  assert.match(report({ presentations, files: files(other) }).text, /\nOnly the dates of app.crt were checked/);
});

/**
 * Returns the certificates that a member with the built-in CA presents, and a client file of its cluster. `earlier` has
 * both as an earlier release issued them.
 */
function cluster(t: TestContext, wallMs = NOW_MS) {
  const ca = new BuiltInCa(mkdtempSync(join(tmpdir(), "quorate-report-")));
  t.after(() => rmSync(ca.directory, { recursive: true }));
  const clock = { wallMs: () => wallMs, monotonicMs: () => 0 };
  ca.create(clock);
  const member = ca.certify(createPublicKey(ca.memberKey()), "a", clock);
  const client = ca.identify("app", 99 * 86_400_000, clock);
  const of = (change: (pem: string) => string) => ({
    presentations: [{ ...presented("a"), chain: certificatesIn(change(member)) }],
    file: { name: "app.pem", isClientFile: true, isArgument: true, chain: certificatesIn(change(client)) },
    ca: new X509Certificate(change(ca.certificatePem)),
  });
  return { ...of((pem) => pem), earlier: of((pem) => asLegacy(pem, ca)) };
}

test("a client file is valid only if the cluster's CA has signed it, and its CA certificate verifies the members", (t) => {
  const [ours, theirs] = [cluster(t), cluster(t)];
  const { presentations } = ours;
  const local = { directory: "a.etcd", certificates: [ours.ca] };
  for (const file of [ours.file, ours.earlier.file])
    assert.equal(report({ presentations, files: [file] }, local).isHealthy, true);
  const withShown = (...chain: X509Certificate[]): CertificateFile[] => [{ ...ours.file, chain }];
  const cases: readonly (readonly [Partial<CertificateInventory>, LocalCa | null, RegExp])[] = [
    [
      { presentations, files: [theirs.file] },
      null,
      /app.pem +another cluster's\n(.|\n)*app.pem is of another cluster: it is not signed/,
    ],
    [
      { presentations: theirs.presentations, files: [theirs.file] },
      local,
      /app.pem is of another cluster than the member in a.etcd/,
    ],
    [{ presentations, files: withShown(theirs.file.chain[0]!, ours.ca) }, null, /app.pem is of another cluster/],
    [{ presentations, files: withShown(x509(lasting(99)), ours.ca) }, null, /app.pem is of another cluster/],
    [
      { presentations, files: withShown(ours.file.chain[0]!, theirs.ca) },
      null,
      /A client with app.pem rejects https:\/\/a:2379/,
    ],
    [
      { presentations, files: [{ name: "ca.pem", isClientFile: false, chain: [theirs.ca] }] },
      null,
      /ca.pem is of another cluster/,
    ],
    [{ presentations: [presented("a")], files: [ours.file] }, null, /app.pem could not be verified/],
    [{ presentations: [...presentations, ...theirs.presentations] }, null, /do not all belong to one cluster/],
  ];
  for (const [seen, context, said] of cases) {
    const { text, isHealthy } = report(seen, context);
    assert.match(text, said);
    assert.doesNotMatch(text, /All are valid|--renew app.pem/);
    assert.equal(isHealthy, false);
  }
});

test("after an earlier release started with its clock ahead, each holder of that CA certificate is listed with advice", (t) => {
  const { presentations, file, earlier } = cluster(t, NOW_MS + 3 * 86_400_000);
  assert.equal(report({ presentations, files: [file] }).isHealthy, true);
  const withEarlierCa = { ...file, chain: [file.chain[0]!, earlier.ca] };
  const cases: readonly (readonly [Partial<CertificateInventory>, RegExp])[] = [
    [{ presentations: earlier.presentations }, /\na: restart each with this release/],
    [{ presentations, files: [earlier.file] }, /quorate cluster certificates --renew app.pem/],
    [{ presentations, files: [withEarlierCa] }, /quorate cluster certificates --renew app.pem/],
    [{ presentations, trusted: [earlier.ca] }, /reissue it with the same key, as authority\/authority.pem/],
  ];
  for (const [seen, advice] of cases) {
    assert.match(report(seen).text, /not valid until 2030-01-03 00:00 UTC/);
    assert.match(report(seen).text, advice);
    assert.equal(report(seen).isHealthy, false);
  }
});
