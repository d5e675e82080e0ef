/** The things that a member does again and again. Each must leave nothing behind. */
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { mkdtempSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { CONSOLE_PROTOCOL } from "@quorate/api";
import {
  LeaseKeepAliveRequest,
  LeaseKeepAliveResponse,
  type MessageType,
  SnapshotRequest,
  SnapshotResponse,
  WatchRequest,
  WatchResponse,
} from "@quorate/api/messages";
import { methods } from "@quorate/client/cluster";
import type { SelfReport } from "@quorate/health";
import { idText } from "@quorate/membership";
import type { ClientCall } from "@quorate/rpc";
import { REPORT } from "../../packages/cli/src/session/own-methods.ts";
import { BuiltInCa } from "../../packages/host/src/pki/built-in-ca.ts";
import { repeatWhile, sleep, until } from "../harness/processes.ts";
import { machineClock, send, throughElections } from "../harness/rpc.ts";
import { grpcOnce, httpOnce, plain, secure, untilClosed, webSocketOnce } from "./clients.ts";
import { clientCertificateOf, DAY_MS, RAFT_LOG_ENTRIES, ROOT, type SoakCluster, type SoakMember } from "./cluster.ts";

export interface Activity {
  readonly name: string;
  /** The repetitions in a batch at scale 1. A fraction is rounded up after scaling. */
  readonly count: number;
  /** True if only the first voter takes part, so that the others need no measuring. */
  readonly isLocal: boolean;
  /** Prepares a batch, and returns the function that does the thing once. */
  begin(cluster: SoakCluster): Once | Promise<Once>;
  /** Ends a batch by removing what is meant to stay for a while, such as history. Default: nothing. */
  end?(cluster: SoakCluster): Promise<void>;
}

type Once = () => Promise<unknown>;

/** A batch of this many connections that leak 6 kB each exceeds its allowance (growth.ts) threefold. */
const CONNECTIONS = 50;
/** After sending a snapshot, the leader keeps the entries that follow it for this long. */
const ENTRIES_HELD_MS = 30_000;
const KEY = Buffer.from("soak");
/** A batch of these values fills a WAL segment, which has 4 MiB with --unsafe-no-fsync. */
const LARGE_VALUE = randomBytes(110_000);
const REST_MS = 7000;

function connections(name: string, begin: Activity["begin"]): Activity {
  return { name, count: CONNECTIONS, isLocal: true, begin };
}

export const WHOLE_CHAINS: Activity = connections(
  "gRPC connections that send a whole chain",
  ({ first, root }) =>
    () =>
      grpcOnce(first, root.wholeChain),
);

const LEAVES_ALONE: Activity = connections(
  "gRPC connections that send a leaf alone",
  ({ first, root }) =>
    () =>
      grpcOnce(first, root.leafAlone),
);

/** What clients make a member do at little cost. The short form runs only these. */
export const BY_CLIENTS: readonly Activity[] = [
  LEAVES_ALONE,
  WHOLE_CHAINS,
  connections("resumed TLS sessions", async ({ first, root }) => {
    let session: Buffer | undefined;
    const visit = (): Promise<unknown> => {
      const socket = secure(first.host.ports.client, { ...root.wholeChain, session });
      socket.on("session", (ticket: Buffer) => {
        session = ticket;
      });
      return httpOnce(socket, { line: "GET /version" });
    };
    await visit();
    assert.ok(session !== undefined);
    return visit;
  }),
  connections(
    "HTTP/1 connections",
    ({ first, root }) =>
      () =>
        httpOnce(secure(first.host.ports.client, root.leafAlone), { line: "GET /kv/absent", status: 404 }),
  ),
  connections("JSON connections", async ({ first }) => {
    const headers = [`Authorization: ${await logIn(first)}`];
    const body = { key: btoa("any"), serializable: true };
    return () => httpOnce(plain(first.ports.plain), { line: "POST /v3/kv/range", headers, body });
  }),
  connections("WebSockets", async ({ first }) => {
    const token = await logIn(first);
    return () => webSocketOnce(first, token);
  }),
  connections("console connections", ({ first, root }) => async () => {
    await httpOnce(plain(first.ports.plain), { line: "GET /ui/" });
    await httpOnce(secure(first.host.ports.client, { ...root.leafAlone, ALPNProtocols: [CONSOLE_PROTOCOL] }), {
      line: "GET /ui/cluster.json",
    });
  }),
  connections("metrics connections", ({ first }) => async () => {
    await httpOnce(plain(first.ports.metrics), { line: "GET /metrics" });
    await httpOnce(plain(first.ports.metrics), { line: "GET /livez" });
  }),
  connections("peer connections", ({ first, voters }) => {
    const { ca } = voters[1]!;
    const pem = ["member.key", "member.pem"].map((name) => readFileSync(join(ca.directory, name), "latin1")).join("");
    const { wholeChain } = clientCertificateOf(pem, ca);
    return () => httpOnce(secure(first.host.ports.peerListen, wholeChain), { line: "GET /members/report" });
  }),
  connections("handshakes with another CA's chain", ({ first, directory }) => {
    const ca = new BuiltInCa(mkdtempSync(join(directory, "other-ca-")));
    ca.create(machineClock);
    const { wholeChain } = clientCertificateOf(ca.identify(ROOT.name, DAY_MS, machineClock), ca);
    return () => httpOnce(secure(first.host.ports.client, wholeChain), { line: "GET /version", status: 403 });
  }),
  connections("handshakes that fail", ({ first }) => async () => {
    const { client, peerListen } = first.host.ports;
    await untilClosed(secure(client, { rejectUnauthorized: false, ALPNProtocols: ["h2"] }));
    await untilClosed(plain(client).end("GET / HTTP/1.1\r\n\r\n"));
    // This is the beginning of a TLS record, of which the rest never comes.
    await untilClosed(plain(peerListen).end(Buffer.from("160301020001", "hex")));
    await untilClosed(plain(peerListen).end());
  }),
  {
    name: "status",
    count: 40,
    isLocal: true,
    begin:
      ({ first }) =>
      () =>
        Promise.all([first.call(methods.status, {}), first.call(REPORT, { ofCluster: true })]),
  },
  {
    // A token stays for five minutes. Its 300 bytes fit into the allowance, and year.ts shows that it expires.
    name: "logins",
    count: 10,
    isLocal: false,
    begin:
      ({ first }) =>
      async () => {
        await logIn(first);
        await assert.rejects(first.call(methods.authenticate, { ...ROOT, password: "wrong" }), /authentication failed/);
      },
  },
  {
    name: "watches",
    count: 20,
    isLocal: false,
    begin: (cluster) => async () => {
      const { header } = await cluster.first.call(methods.put, { key: KEY });
      await Promise.all([cluster.first, cluster.observer].map((member) => watchOnce(member, header!.revision)));
    },
    end: dropHistory,
  },
  { name: "leases", count: 10, isLocal: false, begin: (cluster) => () => leaseOnce(cluster), end: dropHistory },
  {
    name: "snapshots for clients",
    count: 5,
    isLocal: true,
    begin:
      ({ first }) =>
      () =>
        saveSnapshot(first),
  },
];

export const ACTIVITIES: readonly Activity[] = [
  ...BY_CLIENTS,
  {
    name: "large writes",
    count: 40,
    isLocal: false,
    begin:
      ({ first }) =>
      () =>
        first.call(methods.put, { key: KEY, value: LARGE_VALUE }),
    async end(cluster) {
      await cluster.first.call(methods.deleteRange, { key: KEY });
      await dropHistory(cluster);
      // A member that rests ends its storage threads and deletes its surplus WAL segments. Until then their number varies.
      await sleep(REST_MS);
    },
  },
  {
    name: "snapshots for a follower",
    count: 0.25,
    isLocal: false,
    begin: (cluster) => () => outrunFollower(cluster),
    end: dropHistory,
  },
  { name: "elections", count: 3, isLocal: false, begin: (cluster) => () => electNext(cluster) },
  {
    name: "reconnects of the observer and the peers",
    count: 2,
    isLocal: false,
    begin: (cluster) => () => reconnect(cluster),
  },
  { name: "backups", count: 0.5, isLocal: false, begin: (cluster) => () => untilBackedUp(cluster, DAY_MS) },
];

/** Returns an activity that does each of `activities` in turn, so that they share the warm-up and the measurements. */
export function mixOf(name: string, count: number, activities: readonly Activity[]): Activity {
  return {
    name,
    count,
    isLocal: activities.every(({ isLocal }) => isLocal),
    async begin(cluster) {
      const steps = await Promise.all(activities.map((activity) => activity.begin(cluster)));
      return async () => {
        for (const once of steps) await once();
      };
    },
    async end(cluster) {
      for (const end of new Set(activities.map(({ end }) => end))) await end?.(cluster);
    },
  };
}

export async function logIn(member: SoakMember): Promise<string> {
  return (await member.call(methods.authenticate, ROOT)).token;
}

/** Skips `ms`, which is at least a day, and waits for the backup that is then due. */
export async function untilBackedUp(cluster: SoakCluster, ms: number): Promise<void> {
  const count = (): number => cluster.voters.reduce((sum, voter) => sum + voter.countOf("made a backup"), 0);
  // A voter that has yet to learn of the last backup could be told its age before the skip, and record it after.
  for (const voter of cluster.voters) {
    await until(`${voter.name} knows the last backup`, async () => {
      const { backups }: SelfReport = JSON.parse((await voter.call(REPORT, {})).json);
      return backups?.last !== undefined && backups.last.ageMs < DAY_MS && backups.workingMs === undefined;
    });
  }
  const before = count();
  await cluster.skip(ms);
  await until("there is a new backup", () => count() > before);
}

/** Compacts all history, and has every member free its space. */
async function dropHistory(cluster: SoakCluster): Promise<void> {
  const revision = await cluster.untilCaughtUp();
  await cluster.first.call(methods.compact, { revision, physical: true }).catch((error: Error) => {
    if (!/has been compacted/.test(error.message)) throw error;
  });
  await cluster.untilCaughtUp();
  await Promise.all(cluster.members.map((member) => member.call(methods.defragment, {})));
}

/**
 * Opens a stream, which `begin` writes to. Resolves when the stream ends, or abandons it when `isLast` accepts a
 * response.
 */
function streamOnce<Response extends object>(
  { calls }: SoakMember,
  [method, responseType]: readonly [string, MessageType<Response>],
  begin: (call: ClientCall) => void,
  isLast: (response: Response, call: ClientCall) => boolean,
): Promise<void> {
  return throughElections(
    `${method} is served`,
    (options) =>
      new Promise((resolve, reject) => {
        const received = (response: Response): void => {
          if (!isLast(response, call)) return;
          resolve();
          call.cancel();
        };
        const call = calls.stream(
          method,
          responseType,
          received,
          (error) => (error ? reject(error) : resolve()),
          options,
        );
        begin(call);
      }),
  );
}

/** Creates two watchers. One is canceled after its event, and the other ends with the stream. */
function watchOnce(member: SoakMember, startRevision: number): Promise<void> {
  const create = (call: ClientCall): void => {
    send(call, WatchRequest, { createRequest: { key: Buffer.from("a"), rangeEnd: Buffer.from("b") } });
    send(call, WatchRequest, { createRequest: { key: KEY, startRevision } });
  };
  return streamOnce(member, ["etcdserverpb.Watch/Watch", WatchResponse], create, (response, call) => {
    if (response.events.length > 0) send(call, WatchRequest, { cancelRequest: { watchId: response.watchId } });
    return response.canceled;
  });
}

/** Takes a lease through its life. Every member renews it, so that most have to ask the leader. */
async function leaseOnce({ first, members }: SoakCluster): Promise<void> {
  const { ID } = await first.call(methods.leaseGrant, { TTL: 3600 });
  await first.call(methods.put, { key: Buffer.from(`leased/${ID}`), lease: ID });
  const renew = (call: ClientCall): void => send(call, LeaseKeepAliveRequest, { ID });
  const method = ["etcdserverpb.Lease/LeaseKeepAlive", LeaseKeepAliveResponse] as const;
  await Promise.all(members.map((member) => streamOnce(member, method, renew, () => true)));
  await first.call(methods.leaseRevoke, { ID }).catch((error: Error) => {
    if (!/lease not found/.test(error.message)) throw error;
  });
}

/** Reads one snapshot to its end, and abandons another. */
async function saveSnapshot(member: SoakMember): Promise<void> {
  const request = (call: ClientCall): void => {
    send(call, SnapshotRequest, {});
    call.halfClose();
  };
  for (const isAbandoned of [false, true])
    await streamOnce(member, ["etcdserverpb.Maintenance/Snapshot", SnapshotResponse], request, () => isAbandoned);
}

/** Cuts a follower off from the leader until it needs a snapshot, and waits until it has installed one. */
async function outrunFollower(cluster: SoakCluster): Promise<void> {
  const { relays, voters } = cluster;
  const leader = await cluster.leader();
  const follower = voters.findLast((voter) => voter !== leader)!;
  const followerId = (await follower.call(methods.status, {})).header!.memberId;
  const before = follower.countOf("applied snapshot");
  await until(`${follower.name} installs a snapshot`, async () => {
    await cluster.skip(ENTRIES_HELD_MS);
    // Both can still dial the third voter, so the leader keeps its quorum.
    relays.unreachable = [leader.host, follower.host];
    relays.breakConnections();
    await until("the leader keeps no entries for the silent follower", async () => {
      const { followers = [] }: SelfReport = JSON.parse((await leader.call(REPORT, {})).json);
      return !followers.some(({ id, isActive }) => id === idText(followerId) && isActive);
    });
    await Promise.all(Array.from({ length: 3 * RAFT_LOG_ENTRIES }, () => leader.call(methods.put, { key: KEY })));
    // This flushes the database, after which the leader truncates its log.
    await leader.call(methods.hash, {});
    relays.heal();
    await cluster.untilCaughtUp();
    return follower.countOf("applied snapshot") > before;
  });
}

/** Has the next voter campaign and win. */
async function electNext(cluster: SoakCluster): Promise<void> {
  const { voters } = cluster;
  const next = voters[(voters.indexOf(await cluster.leader()) + 1) % voters.length]!;
  const targetID = (await next.call(methods.status, {})).header!.memberId;
  await repeatWhile(/not leader/, `${next.name} leads`, async () =>
    (await cluster.leader()).call(methods.moveLeader, { targetID }),
  );
}

async function reconnect(cluster: SoakCluster): Promise<void> {
  const count = (): number => cluster.observer.countOf("connected to a member");
  const before = count();
  cluster.relays.breakConnections();
  await until("the observer has reconnected", () => count() > before);
  await cluster.untilCaughtUp();
}
