/**
 * Takes a cluster through more than a year, by moving its clocks, and checks that the periodic work gets done. The
 * members' uptimes pass 2^31 and 2^32 ms on the way.
 */
import assert from "node:assert/strict";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { readdirSync } from "node:fs";
import { backupOf } from "@quorate/backups/format/backup-names";
import { methods } from "@quorate/client/cluster";
import { until } from "../harness/processes.ts";
import { logIn, untilBackedUp } from "./activities.ts";
import { httpOnce, plain, secure } from "./clients.ts";
import { BACKUPS_KEPT, DAY_MS, type SoakCluster, type SoakMember } from "./cluster.ts";

/** Every certificate that was valid at the beginning has expired by then. */
const DAYS = 380;
/** A member renews its certificate when half of a year is left. */
const RENEWED_MS = 182 * DAY_MS;
/** This is more than 2^32 ms. */
const LEASE_TTL_DAYS = 60;
/** A skip fires each long timer once, and history is compacted at every tenth check. */
const STEPS_PER_COMPACTION = 10;
const PROGRESS_DAYS = 60;

/** Lets the time pass in steps of `stepDays`, which is at most 20, and prints its progress. Rejects if some work was left undone. */
export async function passYear(cluster: SoakCluster, stepDays: number): Promise<void> {
  const { first, members } = cluster;
  const { leafAlone: client } = cluster.issue("expiring", 365 * DAY_MS);
  const visit = (status: number) => httpOnce(secure(first.host.ports.client, client), { line: "GET /version", status });
  const token = await logIn(first);
  const { ID: lease } = await first.call(methods.leaseGrant, { TTL: (LEASE_TTL_DAYS * DAY_MS) / 1000 });
  const leased = { key: Buffer.from("leased for two months") };
  await first.call(methods.put, { ...leased, lease });
  const revisions: number[] = [];

  for (let day = stepDays; day < DAYS + stepDays; day += stepDays) {
    revisions.push(
      (await first.call(methods.put, { key: Buffer.from("day"), value: Buffer.from(`${day}`) })).header!.revision,
    );
    await untilBackedUp(cluster, stepDays * DAY_MS);
    await Promise.all(members.map((member) => untilRenewed(cluster, member)));
    await cluster.untilCaughtUp();
    const backups = (): string[] => readdirSync(cluster.backupDirectory).filter((name) => backupOf(name) !== null);
    await until(`the old backups are deleted on day ${day}`, () => backups().length <= BACKUPS_KEPT);
    if (day < LEASE_TTL_DAYS) assert.equal((await first.call(methods.range, leased)).count, 1, "the lease lasts");
    if (day < 365) await visit(200);
    if (day % PROGRESS_DAYS < stepDays) console.log(`day ${day}`);
  }

  assert.match(await visit(403), /expired/);
  const headers = [`Authorization: ${token}`];
  await httpOnce(plain(first.ports.plain), { line: "POST /v3/kv/range", headers, body: { key: "YQ==" }, status: 401 });
  assert.equal((await first.call(methods.range, leased)).count, 0, "the lease has expired");
  const old = { key: Buffer.from("day"), revision: revisions.at(-STEPS_PER_COMPACTION - 3)! };
  for (const member of members) await assert.rejects(member.call(methods.range, old), /has been compacted/);
  // A member that still used its first certificate could not connect again.
  cluster.relays.breakConnections();
  await first.call(methods.put, { key: Buffer.from("day") });
  await cluster.untilCaughtUp();
  assert.deepEqual(
    members.flatMap(({ nodeWarnings }) => nodeWarnings),
    [],
  );
}

/** Waits until the member presents a certificate that is not due for renewal. */
async function untilRenewed(cluster: SoakCluster, { name, host }: SoakMember): Promise<void> {
  await until(`${name} presents a renewed certificate`, async () => {
    const socket = secure(host.ports.client, cluster.root.leafAlone);
    await once(socket, "secureConnect");
    const { validTo } = new X509Certificate(socket.getPeerCertificate().raw);
    socket.destroy();
    return Date.parse(validTo) - cluster.wallMs > RENEWED_MS;
  });
}
