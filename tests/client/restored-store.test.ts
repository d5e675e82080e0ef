/** `utl snapshot restore` without flags keeps the cluster ID, and the restored store uses the lost revisions again. */
import assert from "node:assert/strict";
import { once } from "node:events";
import { rmSync } from "node:fs";
import { type AddressInfo, createServer, connect as dial, type Socket } from "node:net";
import { join } from "node:path";
import { test } from "node:test";
import { CompactedError, connect } from "@quorate/client";
import { type ClusterMember, withCluster } from "../harness/cluster.ts";
import { at, dataOf, quorate } from "../operations/commands.ts";

/** A TCP proxy to the member, which a test closes while the client must be away. */
async function linkTo({ host }: ClusterMember) {
  const sockets = new Set<Socket>();
  let isCut = false;
  const server = createServer((client) => {
    if (isCut) return void client.destroy();
    const member = dial(host.ports.client, host.address);
    for (const socket of [client, member]) sockets.add(socket.on("error", () => {}));
    client.pipe(member).pipe(client);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const cut = (): void => {
    isCut = true;
    for (const socket of sockets) socket.destroy();
  };
  return {
    endpoint: `127.0.0.1:${(server.address() as AddressInfo).port}`,
    cut,
    heal: () => (isCut = false),
    [Symbol.dispose]: () => {
      cut();
      server.close();
    },
  };
}

/** Restores the snapshot, and writes until the store has passed every revision that it had before. */
async function restore(member: ClusterMember, snapshot: string): Promise<void> {
  const { name, peerUrl } = member;
  await member.end("SIGKILL");
  rmSync(dataOf(member), { recursive: true });
  const place = [`--name=${name}`, `--initial-cluster=${name}=${peerUrl}`, `--initial-advertise-peer-urls=${peerUrl}`];
  await quorate(0, "utl", "snapshot", "restore", snapshot, `--data-dir=${dataOf(member)}`, ...place);

  await member.start();
  await member.untilHealthy();
  for (let count = 0; count < 5; count++) await member.calls.put("elsewhere", "");
}

test("a replica and a watch that were away notice each restore, also the second one of the same snapshot", () =>
  withCluster({ size: 1 }, async ({ members: [member] }) => {
    const snapshot = join(member!.directory, "backup.db");
    await member!.calls.put("config/mode", "saved");
    await quorate(0, "ctl", "snapshot", "save", snapshot, at(member!));
    using link = await linkTo(member!);
    await using store = connect(link.endpoint, { timeout: "60s" });
    await using replica = await store.replica("config/");

    for (const lost of ["lost first", "lost again"]) {
      const { revision } = await store.put("config/mode", lost);
      await using watch = store.watch("config/mode", { from: revision });
      const events = watch[Symbol.asyncIterator]();
      assert.equal((await events.next()).value?.value, lost);
      await replica.sync();
      assert.equal(replica.get("config/mode"), lost);

      link.cut();
      await restore(member!, snapshot);
      link.heal();

      await replica.sync();
      assert.equal(replica.get("config/mode"), "saved");
      await assert.rejects(events.next(), CompactedError);
    }
  }));
