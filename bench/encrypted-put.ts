/**
 * Measures put throughput with incompressible values of 12 kB, such as Kubernetes objects with encryption at rest. One
 * member, 10 connections x 10, random keys out of 100,000.
 */
import { randomBytes } from "node:crypto";
import { type Call, CallTemplate, keyOf, putCall } from "./load/requests.ts";
import { compareThroughput } from "./load/throughput.ts";

const VALUE_BYTES = 12_000;
/** A value recurs only after 60 MB of other values, which is far beyond any compression window or dictionary. */
const POOL = randomBytes(5000 * VALUE_BYTES);

const template = new CallTemplate(putCall(keyOf(0), Buffer.alloc(VALUE_BYTES)));
let start = 0;

function next(): Call {
  const call = template.filledAtRandom();
  start = (start + VALUE_BYTES) % POOL.length;
  // The value is the message's last field.
  POOL.copy(call.message, call.message.length - VALUE_BYTES, start, start + VALUE_BYTES);
  return call;
}

const NAME = "put 12 kB, incompressible, 10 connections x 10";
await compareThroughput({ name: NAME, inFlight: 10, least: 3, isLong: true, next }, { isFilled: false });
