/**
 * Measures put throughput and latency of a three-member cluster: 256-byte values, random keys out of 100,000, durable
 * on a quorum, default timings. The puts go either to the leader, or to all members, which forward them. The members
 * and the load generator share this machine's cores.
 */

import { closedLoop } from "./load/closed-loop.ts";
import { interleaved, rowsOf } from "./load/compare.ts";
import { randomPut as next } from "./load/requests.ts";
import type { Measurement } from "./load/rows.ts";
import { MeasuredCluster } from "./load/servers.ts";
import { ROUNDS, scaled } from "./load/settings.ts";
import { measureThroughput, type Shape } from "./load/throughput.ts";

const HEAT_MS = scaled(4000);
const SHAPES: readonly (Shape & { readonly isSpread?: boolean })[] = [
  { name: "put 256 B, 10 connections x 100", least: 3, isLong: true, next },
  { name: "put 256 B, 10 connections x 100 over all members", isSpread: true, least: 3, next },
];

const seen = await interleaved(ROUNDS, (kind) =>
  MeasuredCluster.with(kind, async (cluster) => {
    const leaderPort = (await cluster.leader()).port;
    // Warm up both servers, so that JIT-compiled code is measured.
    await closedLoop({ port: leaderPort, connections: 10, inFlight: 50, warmupMs: 0, measureMs: HEAT_MS, next });
    const all: Measurement[] = [];
    for (const shape of SHAPES) {
      const port = shape.isSpread ? cluster.members.map((member) => member.port) : leaderPort;
      all.push(await measureThroughput(shape, port, cluster));
    }
    return all;
  }),
);
for (const [i, { name, least }] of SHAPES.entries()) {
  await rowsOf(seen, "higher")(`three members: ${name}`, least, (all) => all[i]!, "/s");
}
