/** A member process that syncs as by default acknowledges nothing that a power failure could lose. */
import assert from "node:assert/strict";
import { readdirSync } from "node:fs";
import { type TestContext, test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { freePort } from "@quorate/local-cluster/free-ports";
import { clusterIdOf, memberIdOf } from "@quorate/membership";
import { Entry, EntryType, index, Message, MessageType, term } from "@quorate/raft";
import { type LogReading, readLog } from "@quorate/wal/log-reading";
import { NodeDisk } from "../../packages/host/src/system/disk.ts";
import { ESTABLISHED, PeerNode } from "../../packages/server/src/testing/peer-node.ts";
import { DEFAULT_SEGMENT_BYTES } from "../../packages/wal/src/format.ts";
import { allocateMembers, ServerProcess, type StartOptions, until } from "../harness/processes.ts";
import { Calls, machineClock, machineTimers } from "../harness/rpc.ts";
import { RecordedDisk } from "./recorded-disk.ts";

interface Subject {
  readonly disk: RecordedDisk;
  readonly member: ServerProcess;
}

async function started(t: TestContext, options: StartOptions): Promise<Subject> {
  let member: ServerProcess | undefined;
  const disk = new RecordedDisk(t, async () => member?.dispose());
  member = await ServerProcess.quorate({ directory: disk.root, ...options });
  return { disk, member };
}

function walAfterPowerFailure(disk: RecordedDisk): LogReading {
  return readLog(new NodeDisk(), disk.afterPowerFailure("data/member/wal"));
}

function hasEntryWith(text: string, { entries }: LogReading): boolean {
  return entries.some(({ data }) => Buffer.from(data).includes(text));
}

/** Holds the WAL write that `send` causes, and asserts that the acknowledgement comes only after its release. */
async function assertWaitsForWal({ disk, member }: Subject, send: () => void, isAcknowledged: () => boolean) {
  disk.hold("data/member/wal/0000000000000001.wal");
  send();
  await until("the WAL write has begun", () => disk.isWriteWaiting || isAcknowledged());
  // Each response takes a turn of the member's event loop, so whatever it has sent before has arrived by the last.
  for (let i = 0; i < 3; i++) await (await fetch(`http://127.0.0.1:${member.ports.peer}/version`)).text();
  await setImmediate();
  const isEarly = isAcknowledged();
  // The later tests share this member.
  disk.release();
  assert.ok(!isEarly, "the acknowledgement has not waited for the WAL");
  await until("the acknowledgement arrives", isAcknowledged);
}

test("a member of a cluster of one", async (t) => {
  // The timeout of requests derives from the election timeout, and a held put must not reach it.
  const subject = await started(t, { flags: ["--election-timeout=20000"] });
  const { disk, member } = subject;
  const calls = new Calls(member.ports.client);
  t.after(() => calls.close());

  await t.test("responds to a put only when its entry is durable", async () => {
    let revision = 0;
    const put = async () => (revision = await calls.put("the held key"));
    await assertWaitsForWal(subject, put, () => revision > 0);
    assert.ok(hasEntryWith("the held key", walAfterPowerFailure(disk)));
  });

  await t.test("has the entries in a new WAL segment durable when it responds", async () => {
    for (let i = 1; i <= 12; i++) await calls.put(`large ${i}`, Buffer.alloc(DEFAULT_SEGMENT_BYTES / 12));
    assert.ok(hasEntryWith("large 12", walAfterPowerFailure(disk)));
  });

  await t.test("has its database, which a thread writes, durable when it stops", async () => {
    await member.kill("SIGTERM");
    assert.deepEqual(
      disk.lost().filter((each) => each.includes("member/db")),
      [],
    );
    assert.match(readdirSync(disk.afterPowerFailure("data/member/db")).join(), /\.rev\b/);
  });
});

test("a follower", async (t) => {
  const cluster = await allocateMembers(2);
  const urls = cluster.map(({ ports }) => `http://127.0.0.1:${ports.peer}`);
  const [id, peerId] = urls.map((url) => memberIdOf([url], "etcd-cluster")) as [bigint, bigint];
  // This peer only calls the member. It listens at another port than its URL has, so that it is asked nothing.
  const peer = await PeerNode.start({
    id: peerId,
    port: await freePort(),
    clusterId: clusterIdOf([id, peerId]),
    machine: { clock: machineClock, timers: machineTimers },
  });
  t.after(() => peer.dispose());
  peer.meet({ id, url: urls[0]! });
  const subject = await started(t, { ...cluster[0]!, cluster, waitUntilReady: false });
  const isReady = (): boolean =>
    peer.logged(ESTABLISHED).length >= 2 && peer.stepped.some(({ type }) => type === MessageType.PreVote);
  await until("the member looks for a leader", () => isReady() || subject.member.hasExited);
  assert.ok(isReady(), subject.member.log);
  // The member's log has the two entries that add the members.
  const send = (type: MessageType, more: Partial<Message> = {}) =>
    peer.send(Object.assign(new Message(type, id, peerId), { term: 5, logTerm: 1, index: 2 }, more));
  const hasAccepted = (type: MessageType) => peer.stepped.some((each) => each.type === type && !each.reject);

  await t.test("sends its vote only when the vote is durable", async () => {
    await assertWaitsForWal(
      subject,
      () => send(MessageType.Vote),
      () => hasAccepted(MessageType.VoteResp),
    );
    const { hardState } = walAfterPowerFailure(subject.disk);
    assert.deepEqual([hardState?.term, hardState?.vote], [5, peerId]);
  });

  await t.test("acknowledges an entry only when the entry is durable", async () => {
    const entries = [new Entry(EntryType.Normal, term(5), index(3), Buffer.from("the held entry"))];
    await assertWaitsForWal(
      subject,
      () => send(MessageType.App, { entries }),
      () => hasAccepted(MessageType.AppResp),
    );
    assert.ok(hasEntryWith("the held entry", walAfterPowerFailure(subject.disk)));
  });
});
