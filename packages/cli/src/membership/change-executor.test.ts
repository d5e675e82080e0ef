import assert from "node:assert/strict";
import { test } from "node:test";
import { cluster, member } from "../../../health/src/testing/reports.ts";
import { CommandError } from "../command/errors.ts";
import { FlagValues } from "../command/flags.ts";
import { captureOutput } from "../command/testing/captured-output.ts";
import type { ConnectionOptions } from "../connection/connection-options.ts";
import type { StatusReport } from "../status/status-report.ts";
import { ChangeExecutor } from "./change-executor.ts";

function reportOf(...numbers: number[]): StatusReport {
  const report = cluster(numbers.map((n) => member(n)));
  return { ...report, later: report } as StatusReport;
}

test("a change that was seen to be complete succeeds, even if no member responds afterwards", async (t) => {
  const executor = new ChangeExecutor({ addresses: [] } as unknown as ConnectionOptions);
  const reports = [reportOf(1, 2)];
  t.mock.method(executor, "fetchStatus", async () => {
    if (reports.length === 0) throw new CommandError("No endpoint answers.");
    return reports.shift()!;
  });
  using printed = captureOutput();
  const change = { toAdd: [], toRemove: ["a3"] };
  await executor.execute(change, reportOf(1, 2, 3), { usesJoinTokens: false }, FlagValues.of({ yes: true }), 0);
  assert.match(printed.stdout, /Done: 2 of 2 voters answer/);
});
