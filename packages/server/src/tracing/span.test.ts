import assert from "node:assert/strict";
import { test } from "node:test";
import { traceContextOf } from "./span.ts";

const TRACE = "4bf92f3577b34da6a3ce929d0e0e4736";
const SPAN = "00f067aa0ba902b7";

test("a request belongs to the trace and span that traceparent names", () => {
  assert.deepEqual(traceContextOf(`00-${TRACE}-${SPAN}-01`, "vendor=1"), {
    traceId: TRACE,
    spanId: SPAN,
    isSampled: true,
    flags: 1,
    state: "vendor=1",
  });
  assert.equal(traceContextOf(`00-${TRACE}-${SPAN}-00`, undefined)?.isSampled, false);
  assert.equal(traceContextOf(`cc-${TRACE}-${SPAN}-f1-more`, "é")?.flags, 1, "a later version may say more");
});

test("an invalid traceparent is ignored", () => {
  const forbidden = [
    undefined,
    "",
    `ff-${TRACE}-${SPAN}-01`,
    `00-${TRACE}-${SPAN}-01-more`,
    `00-${TRACE}-${SPAN}-04`,
    `00-${TRACE.toUpperCase()}-${SPAN}-01`,
    `00-${"0".repeat(32)}-${SPAN}-01`,
    `00-${TRACE}-${"0".repeat(16)}-01`,
  ];
  for (const parent of forbidden) assert.equal(traceContextOf(parent, undefined), null, parent);
});
