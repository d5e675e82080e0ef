import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import { asLegacy } from "../../../host/src/testing/legacy-certificates.ts";
import { trustedCaFindings } from "./ca-validity-check.ts";

const DAY_MS = 86_400_000;
const NOW_MS = Date.UTC(2030, 0, 1);

test("a CA certificate that an earlier release has made with its clock ahead is a finding until it is valid", (t) => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-ca-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const ca = new BuiltInCa(directory);
  ca.create({ wallMs: () => NOW_MS + 3 * DAY_MS, monotonicMs: () => 0 });
  const earlier = asLegacy(ca.certificatePem, ca);
  assert.deepEqual(
    trustedCaFindings(earlier, NOW_MS).map(({ title, clusterCommand }) => [title, clusterCommand]),
    [["The CA certificate in the client file is not valid until 2030-01-03 00:00 UTC.", "certificates"]],
  );
  assert.deepEqual(trustedCaFindings(earlier, NOW_MS + 2 * DAY_MS), []);
  assert.deepEqual(trustedCaFindings(ca.certificatePem, NOW_MS), []);
});
