/** Measures single-key read throughput, linearizable and serializable: 100,000 keys of 256 B, 10 connections x 100. */
import { randomRanges } from "./load/requests.ts";
import { compareThroughput } from "./load/throughput.ts";

for (const isSerializable of [false, true]) {
  const name = `range one key, ${isSerializable ? "serializable" : "linearizable"}, 10 connections x 100`;
  const next = randomRanges(isSerializable);
  await compareThroughput({ name, least: 3, next }, { isFilled: true });
}
