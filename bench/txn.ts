/**
 * Measures transaction throughput. Each has one comparison; half succeed and put 256 B, and half fail and read. 10
 * connections x 100, random keys out of 100,000.
 */
import { CompareResult } from "@quorate/api";
import { CallTemplate, keyOf, noiseOf, txnCall, VALUE_BYTES } from "./load/requests.ts";
import { compareThroughput } from "./load/throughput.ts";

/** Every key's mod revision is above the first and below the second. */
const ALWAYS_ABOVE = 0;
const NEVER_ABOVE = 2 ** 40;

const templates = [ALWAYS_ABOVE, NEVER_ABOVE].map(
  (revision) => new CallTemplate(txnCall(keyOf(0), noiseOf(0, VALUE_BYTES), CompareResult.GREATER, revision)),
);
let n = 0;
const next = () => templates[n++ % 2]!.filledAtRandom();
await compareThroughput({ name: "txn mixed, 10 connections x 100", least: 3, aim: 5, next }, { isFilled: true });
