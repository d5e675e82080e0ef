/**
 * Measures how long a restarted member takes to serve, in a cluster of three with TLS that two real API servers use.
 * Each round restarts every member once. This file needs kube-apiserver, and is not part of the full run.
 */
import { mkdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { ControlPlane } from "../tests/kubernetes/control-plane.ts";
import { sleep } from "./load/closed-loop.ts";
import { interleavedOn, rowsOf } from "./load/compare.ts";
import { type ByServer, median } from "./load/rows.ts";
import { MeasuredCluster } from "./load/servers.ts";
import { ROUNDS } from "./load/settings.ts";

/** The time for the API servers to reconnect. */
const PAUSE_MS = 3000;

const seen = await interleavedOn<MeasuredCluster, number[]>(
  ROUNDS,
  (kind, use) => MeasuredCluster.with(kind, (cluster) => withApiServers(cluster, use), { isTls: true }),
  restartEach,
);
const NAME = "three TLS members under two API servers: a restart, until ready";
await rowsOf(seen)(NAME, 1, median, " ms");
await rowsOf(seen)(`${NAME}, worst of 3`, 1, (times) => Math.max(...times), " ms");

async function withApiServers(
  cluster: MeasuredCluster,
  use: (cluster: MeasuredCluster) => Promise<ByServer<number[]>>,
) {
  const directory = dirname(cluster.members[0]!.place.dataDirectory);
  const urls = cluster.members.map(({ place }) => place.clientUrl).join();
  const planes: ControlPlane[] = [];
  try {
    for (const own of [join(directory, "api1"), join(directory, "api2")]) {
      mkdirSync(own);
      planes.push(new ControlPlane("127.0.0.1", own));
      await planes.at(-1)!.startApiServer(urls, [`--etcd-cafile=${join(directory, "server.crt")}`]);
    }
    return await use(cluster);
  } finally {
    await Promise.all(planes.map((plane) => plane.stop()));
  }
}

async function restartEach(cluster: MeasuredCluster): Promise<number[]> {
  for (const member of cluster.members) {
    await sleep(PAUSE_MS);
    await member.stop();
    cluster.begin(member);
    await member.untilReady();
  }
  return cluster.members.map(({ readyMs }) => readyMs);
}
