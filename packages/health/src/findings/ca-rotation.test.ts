import assert from "node:assert/strict";
import { test } from "node:test";
import type { ReportedMember } from "../report.ts";
import type { CaReport } from "../security-reports.ts";
import { caRotationFindings } from "./ca-rotation.ts";
import { isLocalCommand } from "./finding.ts";

function findingsOf(...reports: readonly Partial<CaReport>[]): string[] {
  const members = reports.map((each) => {
    const ca = { rotationCount: 1, phase: "dropped", waitingMembers: [], removedKeyHolders: [], ...each };
    return { report: { ca } } as unknown as ReportedMember;
  });
  const findings = caRotationFindings(members);
  for (const { severity, clusterCommand = "rescue" } of findings)
    assert.ok(severity === "note" && isLocalCommand(clusterCommand));
  return findings.map(({ kind, title }) => `${kind}: ${title}`);
}

test("a rotation is noted until every member has completed it and the old clients are dropped", () => {
  assert.deepEqual(findingsOf({ phase: "trust", waitingMembers: ["m2", "m3"] }), [
    "ca-rotation: The rotation of the CA is unfinished: it waits for m2, m3.",
  ]);
  assert.deepEqual(findingsOf({ phase: "retired", waitingMembers: ["m3"] }), [
    "ca-rotation: The rotation of the CA is unfinished on m3, where the old CA key is still stored.",
    "ca-old-clients: Client certificates of the old CA are still accepted.",
  ]);
  assert.deepEqual([findingsOf({}), findingsOf({ rotationCount: 0, phase: "none" }), findingsOf()], [[], [], []]);
});

test("a removed voter with the CA key is noted if any member knows of it, unless another knows of a later rotation", () => {
  const left = { removedKeyHolders: ["m3"] };
  assert.deepEqual(findingsOf({}, left), [
    "ca-key-left: The removed voter m3 has not confirmed the deletion of the CA key.",
  ]);
  assert.deepEqual(findingsOf(left, { rotationCount: 2 }), []);
});

test("after a missed rotation, the advice is to rotate the CA, and then to drop the old clients", () => {
  const commandIn = (phase: CaReport["phase"]): string | undefined => {
    const ca = { rotationCount: 0, phase, waitingMembers: [], removedKeyHolders: [], missesRotation: true };
    const findings = caRotationFindings([{ report: { ca } } as unknown as ReportedMember]);
    return findings.find(({ kind }) => kind === "ca-rotation-missed")?.clusterCommand;
  };
  assert.equal(commandIn("none"), "certificates --rotate-ca");
  assert.equal(commandIn("retired"), "certificates --drop-old-clients");
});

test("if every voter lacks the CA key, the advice is to copy it back instead of rotating", () => {
  const memberOf = (isHeld: boolean | undefined, isLearner = false): ReportedMember => {
    const heldKeys = isHeld === undefined ? undefined : { ca: isHeld };
    const ca = { rotationCount: 0, phase: "none", waitingMembers: [], removedKeyHolders: ["m3"], heldKeys };
    return { isLearner, report: { ca } } as unknown as ReportedMember;
  };
  const [missing, ...others] = caRotationFindings([memberOf(false), memberOf(undefined, true)]);
  assert.deepEqual([missing?.kind, missing?.severity, others], ["ca-key-missing", "degraded", []]);
  assert.match(missing!.advice!, /removed voter \(m3\)/);
  const down = { isLearner: false, report: null } as ReportedMember;
  for (const other of [memberOf(true), memberOf(undefined), down])
    assert.equal(caRotationFindings([memberOf(false), other])[0]?.kind, "ca-key-left");
});
