/** Measures lease keep-alive throughput: 10,000 leases, 10 streams with 100 renewals in flight on each. */

import { LeaseGrantRequest, LeaseKeepAliveRequest } from "@quorate/api/messages";
import { closedLoop, sleep } from "./load/closed-loop.ts";
import { compare } from "./load/compare.ts";
import { LoadConnection, MessageReader, type StreamSink } from "./load/connection.ts";
import { PATHS } from "./load/requests.ts";
import type { Measurement } from "./load/rows.ts";
import { type MeasuredServer, withServer } from "./load/servers.ts";
import { scaled } from "./load/settings.ts";

const LEASES = 10_000;
const TTL_SECONDS = 3600;
const STREAMS = 10;
const IN_FLIGHT = 100;
const WARMUP_MS = scaled(1000);
const MEASURE_MS = scaled(2000);
const RENEWALS = Array.from({ length: LEASES }, (_, n) => Buffer.from(LeaseKeepAliveRequest.encode({ ID: idOf(n) })));

await compare({ name: "lease keep-alives, 10 streams x 100", least: 2, better: "higher" }, (kind) =>
  withServer(kind, measure),
);

async function measure(server: MeasuredServer): Promise<Measurement> {
  const connections: LoadConnection[] = [];
  try {
    await grant(server.port);
    let answers = 0;
    let isOver = false;
    let next = 0;
    for (let i = 0; i < STREAMS; i++) {
      const reader = new MessageReader();
      let streamId = 0;
      const renew = (): void => connection.send(streamId, RENEWALS[next++ % LEASES]!, false);
      const sink: StreamSink = {
        data: (_streamId, buffer, start, end) => {
          const before = reader.count;
          reader.push(buffer, start, end);
          const came = reader.count - before;
          answers += came;
          if (!isOver) for (let j = 0; j < came; j++) renew();
        },
        ended: () => {
          throw new Error("a keep-alive stream ended");
        },
      };
      const connection = await LoadConnection.open(server.port, sink);
      connections.push(connection);
      streamId = connection.call(PATHS.leaseKeepAlive, RENEWALS[i]!, false);
      for (let j = 1; j < IN_FLIGHT; j++) renew();
      connection.flush();
    }
    await sleep(WARMUP_MS);
    const cpuAtStart = server.cpuSeconds();
    const answersAtStart = answers;
    const startedMs = performance.now();
    await sleep(MEASURE_MS);
    const count = answers - answersAtStart;
    const perSecond = (count / (performance.now() - startedMs)) * 1000;
    isOver = true;
    return { value: perSecond, unit: "/s", cpuMicrosPerCall: ((server.cpuSeconds() - cpuAtStart) / count) * 1e6 };
  } finally {
    for (const connection of connections) connection.close();
  }
}

async function grant(port: number): Promise<void> {
  let n = 0;
  const next = () => {
    return { path: PATHS.leaseGrant, message: LeaseGrantRequest.encode({ ID: idOf(n++), TTL: TTL_SECONDS }) };
  };
  await closedLoop({ port, connections: 5, inFlight: 50, warmupMs: 0, measureMs: 0, total: LEASES, next });
}

/** Returns the ID of lease `n`. Never 0, which would make the server choose an ID. */
function idOf(n: number): bigint {
  return BigInt(1 + n);
}
