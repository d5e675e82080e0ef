/**
 * What does --backup-continuous cost under the control plane's steady load (control-plane.ts)? Rounds with and without
 * the flag alternate on three members. Then one member has the load for MINUTES (default: 60) after one full backup,
 * and `backup export` reconstructs its last moment, which is all that a restore to a moment adds to an ordinary one.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { globSync, readdirSync, readFileSync, statSync } from "node:fs";
import { dirname, join } from "node:path";
import { buildGenerator, startGenerator } from "./load/api-server-generator.ts";
import { sleep } from "./load/closed-loop.ts";
import { median } from "./load/rows.ts";
import { MeasuredCluster, QUORATE } from "./load/servers.ts";
import { ROUNDS, setting } from "./load/settings.ts";

const WARMUP_MS = 10_000;
/** A multiple of the increments' interval. */
const STEADY_MS = 20_000;
const MINUTES = setting("MINUTES", 60);
const COMPACT_EVERY_MINUTES = 5;

buildGenerator();
const options = { isTls: true, requiresClientCertificate: true };
await MeasuredCluster.with("quorate", measureCpu, options);
await MeasuredCluster.with("quorate", measureRestore, { ...options, size: 1 });

/** Loads the pods, and returns a destination for the backups. */
async function prepare(cluster: MeasuredCluster): Promise<string> {
  await startGenerator(cluster, "load").next();
  return join(dirname(cluster.members[0]!.place.dataDirectory), "backups");
}

async function measureCpu(cluster: MeasuredCluster): Promise<void> {
  const place = await prepare(cluster);
  const cores: [without: number[], continuous: number[]] = [[], []];
  for (let round = 0; round < ROUNDS; round++) {
    cores[0].push(await underLoad(cluster, null, () => coresOf(cluster)));
    cores[1].push(await underLoad(cluster, place, () => coresOf(cluster)));
  }
  const ratios = cores[1].map((each, round) => (each / cores[0][round]!).toFixed(2));
  console.log(
    `cores: ${median(cores[0]).toFixed(2)} without the flag, ${median(cores[1]).toFixed(2)} with it; ratios ${ratios}`,
  );
}

async function measureRestore(cluster: MeasuredCluster): Promise<void> {
  const place = await prepare(cluster);
  await underLoad(cluster, place, async () => {
    for (let minute = 1; minute <= MINUTES; minute++) {
      await sleep(60_000);
      if (minute % COMPACT_EVERY_MINUTES === 0) await startGenerator(cluster, "compact").next();
    }
  });
  const increments = readdirSync(place).filter((name) => name.endsWith(".inc"));
  const bytes = increments.reduce((sum, name) => sum + statSync(join(place, name)).size, 0);
  console.log(`${MINUTES} minutes and the warm-up: ${increments.length} increments, ${(bytes / 1e6).toFixed(0)} MB`);
  const command = [process.execPath, QUORATE, "backup", "export", `${place}.db`, "--to=latest", `--from=${place}`];
  spawnSync("/usr/bin/time", ["-f", "the export took %e s, and at most %M kB", ...command], { stdio: "inherit" });
}

/** Restarts the members, with continuous backup to `place` unless that is null, and runs `work` under the load. */
async function underLoad<Result>(
  cluster: MeasuredCluster,
  place: string | null,
  work: () => Promise<Result>,
): Promise<Result> {
  const backupCount = (): number => globSync(`${place}/quorate-*.db`).length;
  const countBefore = place === null ? 0 : backupCount();
  for (const member of cluster.members) await member.stop();
  Object.assign(process.env, {
    ETCD_BACKUP_TO: place ?? "",
    ETCD_BACKUP_CONTINUOUS: `${place !== null}`,
    ETCD_BACKUP_EVERY: "1d",
  });
  for (const member of cluster.members) cluster.begin(member);
  Object.assign(process.env, { ETCD_BACKUP_TO: "", ETCD_BACKUP_CONTINUOUS: "false" });
  for (const member of cluster.members) await member.untilReady();
  while (place !== null && backupCount() === countBefore) await sleep(1000);
  const writer = startGenerator(cluster, "steady");
  try {
    await writer.next();
    await sleep(WARMUP_MS);
    return await work();
  } finally {
    await writer.stop();
  }
}

/** Measures the members and their backup workers. */
async function coresOf({ members }: MeasuredCluster): Promise<number> {
  const children = execFileSync("sh", [
    "-c",
    `cat ${members.map(({ pid }) => `/proc/${pid}/task/*/children`).join(" ")}`,
  ]);
  const pids = [...members.map(({ pid }) => pid), ...(`${children}`.match(/\d+/g) ?? [])];
  const ticksOf = (pid: unknown): number => {
    const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1]!.split(" ");
    return Number(fields[11]) + Number(fields[12]);
  };
  const seconds = (): number => pids.reduce((sum: number, pid) => sum + ticksOf(pid) / 100, 0);
  const before = seconds();
  await sleep(STEADY_MS);
  return (seconds() - before) / (STEADY_MS / 1000);
}
