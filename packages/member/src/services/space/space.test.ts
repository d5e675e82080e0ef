import assert from "node:assert/strict";
import { test } from "node:test";
import {
  CompactionRequest,
  CompactionResponse,
  DeleteRangeRequest,
  DeleteRangeResponse,
  LeaseGrantRequest,
  LeaseGrantResponse,
  PutRequest,
  PutResponse,
  SpaceByPrefixRequest,
  SpaceByPrefixResponse,
} from "@quorate/api/messages";
import { SimulatedMember } from "../../testing/simulated-member.ts";

const BY_PREFIX = "/quorate.Space/SpaceByPrefix";

function put(simulated: SimulatedMember, key: string, valueBytes = 1000): number {
  const request = { key: Buffer.from(key), value: Buffer.alloc(valueBytes, 1) };
  return simulated.call("/etcdserverpb.KV/Put", PutRequest, request, PutResponse).header!.revision;
}

function weigh(simulated: SimulatedMember, sinceMs: number): SpaceByPrefixResponse {
  return simulated.call(BY_PREFIX, SpaceByPrefixRequest, { sinceMs }, SpaceByPrefixResponse);
}

test("growth is measured from the requested time, or from the start of the retained history", async () => {
  const simulated = await SimulatedMember.serving();
  for (const key of ["old/1", "old/2"]) put(simulated, key);
  simulated.advance(1000);
  const askedMs = Math.floor(simulated.platform.wallMs());
  simulated.advance(1000);
  const revision = put(simulated, "new/1");
  for (const key of ["new/2", "new/2"]) put(simulated, key);
  simulated.call(
    "/etcdserverpb.KV/DeleteRange",
    DeleteRangeRequest,
    { key: Buffer.from("old/1") },
    DeleteRangeResponse,
  );
  const kilobytes = ({ parts }: SpaceByPrefixResponse): string[] =>
    parts
      .filter(({ isKey }) => !isKey)
      .map(({ prefix, liveBytes, historyBytes, earlierLiveBytes, writtenBytes }) => {
        const figures = [liveBytes, historyBytes, earlierLiveBytes, writtenBytes].map((bytes) =>
          Math.round(bytes / 1000),
        );
        return `${Buffer.from(prefix)} ${figures.join(" ")}`;
      });
  const whole = weigh(simulated, askedMs);
  assert.deepEqual([whole.sinceMs, ...kilobytes(whole)], [askedMs, "new/ 2 1 0 3", "old/ 1 1 2 0"]);
  assert.equal(whole.total!.historyBytes, whole.usage!.historyBytes);

  simulated.call("/etcdserverpb.KV/Compact", CompactionRequest, { revision }, CompactionResponse);
  const shortened = weigh(simulated, askedMs);
  assert.deepEqual([shortened.sinceMs, ...kilobytes(shortened)], [askedMs + 1000, "new/ 2 1 1 2", "old/ 1 1 2 0"]);
  assert.equal(simulated.member.state.store.pinCount, 0);
});

test("a nearly full member finds its largest prefix, and forgets it when space is freed", async () => {
  const simulated = await SimulatedMember.serving({ settings: { quotaBytes: 100_000, historyLimitBytes: 20_000 } });
  const heaviest = (): string[] => {
    simulated.advance(1000);
    const { live, history } = simulated.member.largestPrefixes.found;
    return [live, history].map((each) => each?.prefix ?? "");
  };
  for (let i = 0; i < 10; i++) put(simulated, `app/users/${i}`);
  assert.deepEqual(heaviest(), ["", ""]);
  for (let i = 0; i < 55; i++) put(simulated, `app/logs/${i}`);
  assert.deepEqual(heaviest(), ["app/logs/", ""]);
  for (let i = 0; i < 5; i++) put(simulated, "counter");
  assert.deepEqual(heaviest(), ["app/logs/", "counter"]);
  const logs = { key: Buffer.from("app/logs/"), rangeEnd: Buffer.from("app/logs0") };
  const { header } = simulated.call("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, logs, DeleteRangeResponse);
  simulated.call("/etcdserverpb.KV/Compact", CompactionRequest, { revision: header!.revision }, CompactionResponse);
  assert.deepEqual(heaviest(), ["", ""]);
});

test("a member that leases have filled blames no key", async () => {
  const simulated = await SimulatedMember.serving({ settings: { quotaBytes: 100_000 } });
  put(simulated, "pay/key");
  while (simulated.member.spaceQuota.usage.liveBytes < 85_000) {
    for (let i = 0; i < 50; i++)
      simulated.call("/etcdserverpb.Lease/LeaseGrant", LeaseGrantRequest, { TTL: 6000 }, LeaseGrantResponse);
    simulated.advance(1000);
  }
  simulated.advance(1000);
  assert.equal(simulated.member.largestPrefixes.found.live, undefined);
});
