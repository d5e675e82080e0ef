/**
 * Measures transaction throughput. A mixed one has one comparison; half succeed and put 256 B, and half fail and
 * read. A large one has 100 puts of 256 B, to keys that are spread over the key space of 100,000.
 */
import { CompareResult } from "@quorate/api";
import { CallTemplate, KEYS, keyOf, noiseOf, putsTemplate, txnCall, VALUE_BYTES } from "./load/requests.ts";
import { compareThroughput } from "./load/throughput.ts";

/** Every key's mod revision is above the first and below the second. */
const ALWAYS_ABOVE = 0;
const NEVER_ABOVE = 2 ** 40;

const templates = [ALWAYS_ABOVE, NEVER_ABOVE].map(
  (revision) => new CallTemplate(txnCall(keyOf(0), noiseOf(0, VALUE_BYTES), CompareResult.GREATER, revision)),
);
let n = 0;
const next = () => templates[n++ % 2]!.filledAtRandom();
await compareThroughput({ name: "txn mixed, 10 connections x 100", least: 3, next }, { isFilled: true });

const PUTS = 100;
const KEY_STEP = KEYS / PUTS;
const puts = putsTemplate(PUTS);
const nextPuts = () => puts.filled(Math.floor(Math.random() * KEY_STEP), PUTS * n++, KEY_STEP);
const name = `txn of ${PUTS} puts, 10 connections x 10`;
await compareThroughput({ name, inFlight: 10, least: 1, next: nextPuts }, { isFilled: false });
