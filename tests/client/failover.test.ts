/** The client finds members that can serve, on real clusters whose members are killed, paused, replaced and restarted. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  LeaseLeasesRequest,
  LeaseLeasesResponse,
  LeaseRevokeRequest,
  LeaseRevokeResponse,
} from "@quorate/api/messages";
import { type ConnectOptions, connect, type Store, UnavailableError, UnknownOutcomeError } from "@quorate/client";
import { Etcd3 } from "@quorate/etcd3-api";
import type { ClusterMember } from "../harness/cluster.ts";
import { RelayedNetwork } from "../harness/network.ts";
import { ServerProcess, until } from "../harness/processes.ts";
import { endpointsOf, onBothStores } from "./test-clusters.ts";

/**
 * Writes one key repeatedly during a fault, and until writes succeed again. The key's version must count every
 * acknowledged write, plus at most the writes whose outcome is unknown.
 */
async function writesThrough(store: Store, happens: () => Promise<unknown>): Promise<void> {
  const key = store.key(`written-${performance.now()}`);
  let answered = 0;
  let doubtful = 0;
  let isOver = false;
  const write = async (): Promise<void> => {
    try {
      await key.put("x");
      answered++;
    } catch (error) {
      // Any other error means that nothing was written, which must not happen to these calls.
      if (!(error instanceof UnknownOutcomeError)) throw error;
      doubtful++;
    }
  };
  const writers = Array.from({ length: 10 }, async () => {
    while (!isOver) await write();
  });
  // If a wait below fails, the client is closed. The writers' errors must not hide that failure and the members' logs.
  void Promise.allSettled(writers);
  await until("writes are answered", () => answered > 0);
  await happens();
  const before = answered;
  await until("writes are answered again", () => answered > before + 10);
  isOver = true;
  await Promise.all(writers);
  const { version } = await key.get();
  assert.ok(version >= answered, `${answered} writes were answered, and ${version} made`);
  assert.ok(version <= answered + doubtful, `${version} writes were made of ${answered} and ${doubtful} in doubt`);
}

/**
 * Returns a client configured with one member, and the lease that it created. The client uses that lease to tell this
 * cluster's members from those of another cluster with the same IDs.
 */
async function connected(
  member: ClusterMember,
  port: number,
  options: ConnectOptions = {},
): Promise<{ readonly store: Store; readonly mark: bigint }> {
  const leases = async (): Promise<bigint[]> => {
    const method = "etcdserverpb.Lease/LeaseLeases";
    return (await member.calls.unary(method, LeaseLeasesRequest, LeaseLeasesResponse, {}, {})).leases.map(
      ({ ID }) => ID,
    );
  };
  const before = await leases();
  const store = connect(`http://127.0.0.1:${port}`, options);
  await store.count("");
  let mark: bigint | undefined;
  await until("the client has a lease", async () => {
    mark = (await leases()).find((lease) => !before.includes(lease));
    return mark !== undefined;
  });
  return { store, mark: mark! };
}

// With the check, a removal waits until the restarted members have been connected for five seconds, under full load.
onBothStores({ size: 3, flags: ["--strict-reconfig-check=false"] }, (clusters) => {
  test("a client uses discovered members only if they know its lease", () =>
    clusters.with(async (cluster) => {
      const member = cluster.members[0]!;
      const tunnel = new RelayedNetwork();
      const port = await tunnel.relayTo(member.host.ports.client);
      const own = await connected(member, port);
      const foreign = await connected(member, port);
      const request = { ID: foreign.mark };
      await member.calls.unary("etcdserverpb.Lease/LeaseRevoke", LeaseRevokeRequest, LeaseRevokeResponse, request, {});
      tunnel.dispose();
      await own.store.count("");
      // A call may time out before the client has asked the discovered members, but none may succeed.
      await until("the client says why it uses no discovered member", () =>
        foreign.store.count("", { timeout: "1s" }).then(
          () => assert.fail("a member has served the client"),
          ({ message }: Error) => message.includes("could not be verified to belong to the same cluster"),
        ),
      );
      await Promise.all([own.store.close(), foreign.store.close()]);
    }));

  test("no write is lost or duplicated when the leader is killed", () =>
    clusters.with(async (cluster) => {
      await using store = connect(endpointsOf(cluster));
      await writesThrough(store, async () => (await cluster.leader()).end("SIGKILL"));
    }));

  test("a client fails over from a paused member", () =>
    clusters.with(async (cluster) => {
      const member = await cluster.follower();
      await using store = (await connected(member, member.host.ports.client)).store;
      await writesThrough(store, async () => member.pause()).finally(() => member.resume());
    }));

  test("a client keeps working after all members restart, and after its configured member is permanently gone", () =>
    clusters.with(async (cluster) => {
      const given = await cluster.follower();
      await using store = (await connected(given, given.host.ports.client, { timeout: "1m" })).store;
      await writesThrough(store, async () => {
        await Promise.all(cluster.members.map((member) => member.end("SIGKILL")));
        await Promise.all(cluster.members.map((member) => member.start()));
      });
      await cluster.untilHealthy();
      await writesThrough(store, () => cluster.remove(given));
    }));
});

test("a client whose tunnel breaks does not fail over to a different store on the local machine", async (t) => {
  // Like two stores started with default flags on two machines, both have the same IDs and advertise the same address.
  const flags = [
    "--initial-advertise-peer-urls=http://localhost:2380",
    "--initial-cluster=default=http://localhost:2380",
  ];
  const near = await ServerProcess.quorate({ flags });
  t.after(() => near.dispose());
  const advertised = `http://localhost:${near.ports.client}`;
  const far = await ServerProcess.quorate({ flags: [...flags, `--advertise-client-urls=${advertised}`] });
  t.after(() => far.dispose());
  const tunnel = new RelayedNetwork();
  const address = `http://127.0.0.1:${await tunnel.relayTo(far.ports.client)}`;
  await using store = connect(address);
  const etcd3 = new Etcd3({ hosts: address });
  await Promise.all([store.put("a", "far"), etcd3.put("b").value("far")]);
  // After these reads, the clients have fetched the member list.
  for (const _ of "again") await Promise.all([store.get("a"), etcd3.get("b")]);
  tunnel.dispose();
  // Reads are retried on any member that can be found.
  const late = { deadline: Date.now() + 1000 };
  await Promise.all([
    assert.rejects(store.get("a", { timeout: "1s" }), UnavailableError),
    assert.rejects(etcd3.get("b").options(late).exec(), /no member can serve/),
  ]);
  etcd3.close();
});
