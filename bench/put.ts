/**
 * Measures put throughput and latency on one member: 256-byte values, random keys out of 100,000, durable. The variants
 * are many calls on few connections, one call on each of many connections, a single client, and TLS.
 */
import { randomPut as next } from "./load/requests.ts";
import { compareThroughput, type Shape } from "./load/throughput.ts";

const SHAPES: readonly Shape[] = [
  { name: "put 256 B, 10 connections x 100", least: 3, isLong: true, next },
  { name: "put 256 B, 1000 connections x 1", connections: 1000, inFlight: 1, least: 3.5, isLong: true, next },
  { name: "put 256 B, 1 client", connections: 1, inFlight: 1, least: 1.2, next },
  { name: "put 256 B over TLS, 10 connections x 100", least: 2.5, isTls: true, next },
];

for (const shape of SHAPES) await compareThroughput(shape, { isFilled: false });
