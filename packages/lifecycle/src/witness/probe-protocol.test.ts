import assert from "node:assert/strict";
import { property } from "@quorate/platform/testing";
import { parseProbe, parseProbeResult } from "./probe-protocol.ts";

property("probes and results are read as written, and corrupt ones are rejected or valid", (round) => {
  for (const chance of round.cases(300)) {
    const record = { location: chance.pick(["/mnt/a b", "s3://bucket/x"]), witnessId: `${1 + chance.below(1e9)}` };
    const version = { sequence: chance.below(100), writer: chance.below(100) };
    const writers = chance.list(chance.below(4), () => chance.below(100));
    const [parse, value] = chance.pick<[(text: string) => unknown, object]>([
      [parseProbe, { kind: "status" }],
      [parseProbe, { kind: "read", ...record }],
      [parseProbe, { kind: "swap", ...record, expected: version, writers }],
      [
        parseProbeResult,
        { kind: "status", memberId: "a1", usableWitnessId: "", flushedIndex: 7, oldObservers: ["edge"] },
      ],
      [parseProbeResult, { kind: "read", version: chance.pick([version, null]) }],
      [parseProbeResult, { kind: "swap", winners: writers, tookMs: 3 }],
      [parseProbeResult, { kind: "failed", message: "access denied" }],
    ]);
    assert.deepEqual(parse(JSON.stringify(value)), value);
    const read = parse(chance.mutatedText(JSON.stringify(value), ["null", "-1", "1e99", "[]"]));
    if (read !== null) assert.equal(JSON.stringify(parse(JSON.stringify(read))), JSON.stringify(read));
  }
});
