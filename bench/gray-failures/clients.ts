/** Starts the clients of a measurement: those of go-clients/ in a process, and `@quorate/client` in this one. */
import { dirname, join } from "node:path";
import type * as Client from "@quorate/client";
import type { ClusterMember } from "../../tests/harness/cluster.ts";
import { goProgram } from "../../tests/harness/go-programs.ts";
import type { Testbed } from "../../tests/harness/gray/testbed.ts";
import { RunningCommand, until } from "../../tests/harness/processes.ts";
import type { History, RequestRecord } from "./history.ts";

const REQUEST_TIMEOUT_MS = 5000;
const OWN_REQUEST_INTERVAL_MS = 125;
const OWN_PUTS = "clients/ours/puts/";
/** These keys are written through every member. */
const WATCHED = "clients/no-retry";
const OWN_LEASE_KEY = "clients/ours/lease";

/** Stops a client, and resolves with its result once its last request has ended. */
export type Stop<Result> = () => Promise<Result>;

/** Returns the path of the program, which is compiled unless it is in the cache. */
export function compileGoClients(): string {
  return goProgram("gray-clients", join(import.meta.dirname, "go-clients"));
}

export async function startGoClients<Result>(
  command: "steady" | "greedy" | "overload",
  { caFile, cluster }: Testbed,
  members: readonly ClusterMember[] = cluster.members,
): Promise<Stop<Result>> {
  const endpoints = members.map(({ clientUrl }) => clientUrl);
  const env = { ...process.env, GOMAXPROCS: "1", GOGC: "400" };
  const clients = new RunningCommand(compileGoClients(), [command, caFile, ...endpoints], { env });
  await clients.line();

  return async () => {
    clients.child.stdin!.end();
    return JSON.parse(await clients.line());
  };
}

/** Starts the client of the build whose main file is `main`, at the victim. No other client may be running yet. */
export async function startOwnClient(main: string, testbed: Testbed, victim: ClusterMember): Promise<Stop<History>> {
  const store = await connectAt(await import(join(dirname(main), "client/index.js")), testbed, victim);
  const lease = await store.lease({ ttl: "10s" });
  const { revision } = await store.put(OWN_LEASE_KEY, "", { lease });

  const receivedMs: Record<string, number> = {};
  let closeCount = 0;
  const watch = async (): Promise<void> => {
    for await (const { key } of store.watch(WATCHED, { from: revision })) receivedMs[key] = Date.now();
  };
  watch().catch(() => closeCount++);

  const sent: Promise<RequestRecord>[] = [];
  const timer = setInterval(() => sent.push(sendRequest(store, sent.length)), OWN_REQUEST_INTERVAL_MS);

  // The store stays open, because closing it would revoke the lease before the keys are checked.
  return async () => {
    clearInterval(timer);
    return {
      name: "ours",
      requests: await Promise.all(sent),
      watches: [{ prefix: WATCHED, receivedMs, closeCount }],
      leases: [{ key: OWN_LEASE_KEY, stream: 0, isGivenUp: lease.state === "lost" }],
    };
  };
}

/** The client picks one of its endpoints at random, so this connects until it has picked `member`. */
function connectAt({ connect }: typeof Client, testbed: Testbed, member: ClusterMember): Promise<Client.Store> {
  const endpoints = testbed.cluster.members.map(({ clientUrl }) => clientUrl);
  return until(`the client uses ${member.name}`, async () => {
    const store = connect(endpoints, { tls: { ca: testbed.caFile }, timeout: REQUEST_TIMEOUT_MS });
    await store.put("first", "");

    const metrics = await (await fetch(`${member.metricsUrl}/metrics`)).text();
    const hasServedPut = /^grpc_server_started_total\{.*grpc_method="(Put|Txn)".* [1-9]\d*$/m.test(metrics);
    if (hasServedPut) return store;

    await store.close();
    return null;
  });
}

async function sendRequest(store: Client.Store, number: number): Promise<RequestRecord> {
  const putKey = number % 2 === 0 ? `${OWN_PUTS}${number}` : undefined;
  const sentMs = Date.now();
  try {
    await (putKey === undefined ? store.get(`${OWN_PUTS}0`) : store.put(putKey, "value"));
    return { sentMs, endedMs: Date.now(), putKey };
  } catch (error) {
    return { sentMs, endedMs: Date.now(), putKey, error: (error as Error).name };
  }
}
