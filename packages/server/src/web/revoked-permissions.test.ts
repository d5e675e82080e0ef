/** Tests /kv/ streams and gRPC watches whose users lose permission to read the keys. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { PermissionType } from "@quorate/api";
import {
  AuthDisableRequest,
  AuthDisableResponse,
  AuthEnableRequest,
  AuthEnableResponse,
  AuthRoleDeleteRequest,
  AuthRoleDeleteResponse,
  AuthUserChangePasswordRequest,
  AuthUserChangePasswordResponse,
  AuthUserDeleteRequest,
  AuthUserDeleteResponse,
  AuthUserRevokeRoleRequest,
  AuthUserRevokeRoleResponse,
  PutRequest,
  WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import { bodyMemoryOf, KeyUrls } from "@quorate/gateway";
import { FakeExchange } from "@quorate/gateway/testing";
import { LocalMethods } from "../../../member/src/services/locks/in-process-calls.ts";
import { gatewayMethods } from "../../../member/src/services/methods.ts";
import { AuthClient, callWith } from "../../../member/src/testing/auth-client.ts";
import { type ClusterMachine, SimulatedCluster } from "../../../member/src/testing/simulated-cluster.ts";
import type { MachineSettings } from "../../../member/src/testing/simulated-machine.ts";

const WATCH = "/etcdserverpb.Watch/Watch";

/** A cluster with the users alice and bob, who may read all keys below "a/" by roles of their own. */
class Scene {
  readonly cluster: SimulatedCluster;
  readonly root: AuthClient;
  readonly #urls = new Map<ClusterMachine, KeyUrls>();

  private constructor(cluster: SimulatedCluster) {
    const { platform, leader } = cluster;
    this.cluster = cluster;
    this.root = new AuthClient({ send: leader.send.bind(leader), settle: () => cluster.settle() });
    for (const machine of cluster.machines) {
      const { methods, member } = machine;
      const services = new LocalMethods([...methods, ...gatewayMethods(member)], platform);
      const limits = {
        bodyMemory: bodyMemoryOf(512 * 1024 * 1024, 0),
        maxMessageBytes: 2_000_000,
        maxRequestBytes: 1_500_000,
      };
      const surroundings = { clock: platform, timers: platform, random: { below: () => 7 } };
      this.#urls.set(machine, new KeyUrls({ methods, services, hooks: null, ...limits, ...surroundings }));
    }
  }

  static async of(count: number, settings: Partial<MachineSettings> = {}): Promise<Scene> {
    const scene = new Scene(await SimulatedCluster.serving(count, settings));
    for (const name of ["alice", "bob"]) {
      scene.root.addRole(`${name}s`, [{ key: "a/", rangeEnd: "a0", permType: PermissionType.READ }]);
      scene.root.add(name);
      scene.root.grant(name, `${name}s`);
    }
    return scene;
  }

  /** Sends a GET as this user, authenticated by password. */
  get(machine: ClusterMachine, target: string, user: string | null, isReading = true): FakeExchange {
    const authorization = `Basic ${Buffer.from(`${user}:${user}`).toString("base64")}`;
    const exchange = new FakeExchange("GET", target, user === null ? {} : { headers: { authorization } });
    exchange.isReading = isReading;
    this.#urls.get(machine)!.handle(exchange);
    this.cluster.settle();
    return exchange;
  }

  /** Puts a value as root, without waiting for it. */
  beginPut(key: string, value: string): void {
    const path = "/etcdserverpb.KV/Put";
    const request = { key: Buffer.from(key), value: Buffer.from(value) };
    this.cluster.leader.send(path, PutRequest, request, callWith(path, this.root.token));
  }
}

type Loss = readonly [how: string, lose: (root: AuthClient) => void, status: number, error: RegExp];

const LOSSES: readonly Loss[] = [
  [
    "was deleted",
    (root) => root.call("UserDelete", AuthUserDeleteRequest, { name: "alice" }, AuthUserDeleteResponse),
    401,
    /"alice" was deleted, or has another password/,
  ],
  [
    "got another password",
    (root) => {
      const changed = { name: "alice", password: "new" };
      root.call("UserChangePassword", AuthUserChangePasswordRequest, changed, AuthUserChangePasswordResponse);
    },
    401,
    /"alice" was deleted, or has another password/,
  ],
  [
    "lost the role",
    (root) => {
      const revoked = { name: "alice", role: "alices" };
      root.call("UserRevokeRole", AuthUserRevokeRoleRequest, revoked, AuthUserRevokeRoleResponse);
    },
    403,
    /"alice" may not read all keys that begin with \/kv\/a\//,
  ],
  [
    "had a role that was deleted",
    (root) => root.call("RoleDelete", AuthRoleDeleteRequest, { role: "alices" }, AuthRoleDeleteResponse),
    403,
    /"alice" may not read/,
  ],
];

for (const [how, lose, status, error] of LOSSES) {
  test(`streams close with a reason on every member when their user ${how}; other streams continue`, async () => {
    const scene = await Scene.of(3);
    const { cluster, root } = scene;
    root.enable();
    const members = [cluster.leader, cluster.followers[0]!];
    const opened = members.map((machine) => ({
      feed: scene.get(machine, "/kv/a/?watch", "alice"),
      wait: scene.get(machine, "/kv/a/?wait&timeout=1h", "alice"),
      other: scene.get(machine, "/kv/a/?watch", "bob"),
    }));
    // The follower applies the permission change and the put in one event-loop turn.
    cluster.partition(members[1]!);
    lose(root);
    scene.beginPut("a/1", "secret");
    cluster.settle();
    cluster.reconnect(members[1]!);
    cluster.advance(500);
    for (const { feed, wait, other } of opened) {
      assert.deepEqual([feed.status, feed.isEnded, wait.status], [200, true, status]);
      const last = feed.text.trimEnd().split("\n\n").at(-1)!;
      assert.match(last, /^event: ended\ndata: \{"type":"ended","error":".*"hint":".*"\}$/);
      for (const text of [JSON.parse(last.split("data: ")[1]!).error, wait.text]) assert.match(text, error);
      assert.doesNotMatch(feed.text + wait.text, /secret/);
      assert.deepEqual([other.isOpen, /secret/.test(other.text)], [true, true]);
    }
    assert.deepEqual(
      members.map(({ member }) => member.permissionRecheck.count),
      [1, 1],
      "nothing is kept of streams that have ended",
    );
  });
}

test("unauthenticated streams close when auth is enabled, and are unaffected while it is off", async () => {
  const scene = await Scene.of(1);
  const { cluster, root } = scene;
  const feed = scene.get(cluster.leader, "/kv/a/?watch", null);
  const wait = scene.get(cluster.leader, "/kv/a/?wait&timeout=1h", null);
  root.add("carol");
  assert.deepEqual([feed.isOpen, wait.isOpen], [true, true]);
  root.add("root");
  root.grant("root", "root");
  root.call("AuthEnable", AuthEnableRequest, {}, AuthEnableResponse);
  cluster.advance(100);
  assert.deepEqual([feed.isEnded, wait.status], [true, 401]);
  assert.match(feed.text, /has no credentials/);
});

test("a stream with sufficient permissions continues, although its token has expired and auth was off for a while", async () => {
  const scene = await Scene.of(1);
  const { cluster, root } = scene;
  root.enable();
  const feed = scene.get(cluster.leader, "/kv/a/?watch", "alice");
  cluster.advance(400_000);
  root.token = root.logIn("root");
  root.add("carol");
  root.call("AuthDisable", AuthDisableRequest, {}, AuthDisableResponse);
  root.call("AuthEnable", AuthEnableRequest, {}, AuthEnableResponse);
  root.token = root.logIn("root");
  scene.beginPut("a/1", "news");
  cluster.advance(200);
  assert.deepEqual([feed.isOpen, /news/.test(feed.text)], [true, true]);
});

test("a list in progress continues for users who may read the rest, and closes with a reason for others", async () => {
  const scene = await Scene.of(1);
  const { cluster, root } = scene;
  root.enable();
  for (let i = 0; i < 40; i++) {
    scene.beginPut(`a/${i}`, "x".repeat(100_000));
    cluster.settle();
  }
  const [alices, bobs] = ["alice", "bob"].map((name) =>
    scene.get(cluster.leader, "/kv/a/?list&values", name, false),
  ) as [FakeExchange, FakeExchange];
  const revoked = { name: "alice", role: "alices" };
  root.call("UserRevokeRole", AuthUserRevokeRoleRequest, revoked, AuthUserRevokeRoleResponse);
  for (let i = 0; i < 200 && (alices.isOpen || bobs.isOpen); i++) {
    alices.read();
    bobs.read();
    cluster.advance(50);
  }
  bobs.read();
  assert.equal(bobs.text.trimEnd().split("\n").length, 40);
  assert.deepEqual([bobs.isEnded, alices.isCutOff], [true, true]);
  const lines = alices.text.trimEnd().split("\n");
  assert.ok(lines.length < 30);
  assert.match(JSON.parse(lines.at(-1)!).error, /"alice" may not read/);
});

for (const [flag, isAsked] of [
  ["true", true],
  ["false", false],
] as const) {
  test(`with --recheck-watch-permissions=${flag} a watch over gRPC ${isAsked ? "loses what its user may not see" : "goes on, as in etcd"}`, async () => {
    const scene = await Scene.of(3, { reviewsWatches: isAsked });
    const { cluster, root } = scene;
    root.enable();
    root.addRole("bs", [{ key: "b", permType: PermissionType.READ }]);
    root.grant("alice", "bs");
    const token = root.logIn("alice");
    const [follower] = cluster.followers as [ClusterMachine];
    const stream = follower.openStream(WATCH, callWith(WATCH, token));
    stream.send(WatchRequest, { createRequest: { key: Buffer.from("a/"), rangeEnd: Buffer.from("a0") } });
    stream.send(WatchRequest, { createRequest: { key: Buffer.from("b") } });
    stream.received(WatchResponse);
    cluster.partition(follower);
    const revoked = { name: "alice", role: "alices" };
    root.call("UserRevokeRole", AuthUserRevokeRoleRequest, revoked, AuthUserRevokeRoleResponse);
    for (const key of ["a/1", "b"]) scene.beginPut(key, "x");
    cluster.settle();
    cluster.reconnect(follower);
    cluster.advance(500);
    const seen = stream.received(WatchResponse).map(({ watchId, cancelReason, events }) => {
      return `${watchId} ${cancelReason}${events.map(({ kv }) => kv!.key).join()}`;
    });
    const lost = isAsked ? "0 rpc error: code = PermissionDenied desc = etcdserver: permission denied" : "0 a/1";
    assert.deepEqual([seen, stream.call.isOpen], [[lost, "1 b"], true]);
  });
}
