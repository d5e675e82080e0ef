/** The commands of `quorate cluster`, on a member with the built-in CA and on a cluster of `cluster up`. */
import { test } from "node:test";
import { freePorts } from "../harness/processes.ts";
import { RANDOM_ID_MASKS } from "./masks.ts";
import { MEMBER_IS_READY, Sandbox, WITHOUT_TRANSCRIPTS } from "./runner.ts";

test("cluster-ca.txt", { skip: WITHOUT_TRANSCRIPTS }, async () => {
  await using sandbox = await Sandbox.create();
  const { client, peer } = await freePorts();
  sandbox.define("MEMBER", `127.0.0.1:${client}`);
  sandbox.define("PEER", `127.0.0.1:${peer}`);
  sandbox.connectTo(`127.0.0.1:${client}`);

  const clients = "--listen-client-urls=http://$MEMBER --advertise-client-urls=http://$MEMBER";
  const peers = "--listen-peer-urls=https://$PEER --initial-advertise-peer-urls=https://$PEER";
  await sandbox.startServer(`quorate serve --name=m1 --address=127.0.0.1 ${clients} ${peers}`, MEMBER_IS_READY);
  await sandbox.replay("cluster-ca.txt", RANDOM_ID_MASKS);
});

test("cluster-up.txt", { skip: WITHOUT_TRANSCRIPTS }, async () => {
  await using sandbox = await Sandbox.create();
  const up = await sandbox.startServer("env -u ETCD_DATA_DIR quorate cluster up --members 1 --base-port 0", "Console:");
  const [, endpoint] = /is ready on http:\/\/(\S+),/.exec(up.output)!;
  sandbox.define("MEMBER", endpoint!);
  sandbox.connectTo(endpoint!);
  await sandbox.replay("cluster-up.txt");
});
