import assert from "node:assert/strict";
import { test } from "node:test";
import { type Confirmation, Credential } from "@quorate/api/messages";
import { printableLines } from "../command/lines.ts";
import { listingLines } from "./credential-table.ts";
import type { RevocationOutcome } from "./registry-client.ts";
import { adviceAfter, confirmationReport, planLines } from "./revocation-report.ts";

const NOTHING: RevocationOutcome = { revocations: [], covered: [], related: [], confirmations: [], hasQuorum: true };
const commandFor = (words: string): string => `quorate cluster ${words}`;

function credential(fields: Partial<Credential>): Credential {
  return { ...Credential.decode(new Uint8Array()), id: "ab12", state: "valid", ...fields };
}

function holder(name: string, state: string, role = "voter"): Confirmation {
  return { role, id: "1", name, state };
}

test("no name can forge a line or control the terminal", () => {
  const name = "a\nclient  root\x1b[2J\x9b\u202e";
  const observer = credential({ kind: "observer", name, address: name, state: "revoked", revokedBy: name });
  const revocations = ["name", "address", "key"].map((kind) => ({
    ...{ kind, value: name, label: `observer ${name}` },
    ...{ revokedAtMs: 1, revokedBy: name },
  }));
  const outcome = {
    ...NOTHING,
    revocations,
    covered: [observer],
    related: [observer],
    confirmations: [holder(name, "unreachable")],
  };
  const table = listingLines({ credentials: [observer], revocations, lookedUp: [], isCurrent: true });
  assert.equal(table.length, 5);
  const texts = [
    ...table,
    ...planLines(outcome, "Revoked"),
    ...confirmationReport(outcome).lines,
    ...adviceAfter(outcome, commandFor),
  ];
  for (const text of texts) assert.doesNotMatch(printableLines(text), /[^ -~]/);
});

test("a member that is down is named, and only a missing quorum is a failure", () => {
  const report = (state: string, hasQuorum = true) => {
    const confirmations = [holder("m1", "confirmed"), holder("m2", state), holder("edge", "confirmed", "observer")];
    const { lines, isEnforced } = confirmationReport({ ...NOTHING, confirmations, hasQuorum });
    return `${isEnforced} ${lines.join(" ")}`;
  };
  assert.equal(report("confirmed"), "true Confirmed by 2 members and 1 observer.");
  assert.match(report("unreachable"), /^true .* No confirmation from m2\. One that is down learns/);
  assert.match(report("unreachable", false), /^false .* from m2\. A majority of the voters has NOT confirmed/);
});

test("revoking a removed member recommends a CA rotation", () => {
  const outcome = { ...NOTHING, covered: [credential({ kind: "member", state: "unlisted" })] };
  assert.match(adviceAfter(outcome, commandFor).join(), /CA key.* quorate cluster certificates --rotate-ca$/);
});

test("the list leaves out current members and expired join tokens", () => {
  const credentials = [credential({ kind: "member" }), credential({ kind: "join token", state: "expired" })];
  assert.deepEqual(listingLines({ credentials, revocations: [], lookedUp: [], isCurrent: true }), []);
});
