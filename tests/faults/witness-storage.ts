/** Real storage for a witness, which a test can read itself, and can make unreachable for one member. */
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { CreateBucketCommand, GetObjectCommand, ListObjectsV2Command } from "@aws-sdk/client-s3";
import type { WitnessRecord } from "@quorate/raft";
import { decodeRecord } from "../../packages/host/src/witness/record-codec.ts";
import type { ClusterMember } from "../harness/cluster.ts";
import { startMinio } from "../harness/minio.ts";
import type { Host, NamespacedNetwork } from "../harness/network.ts";
import { until } from "../harness/processes.ts";

export interface TestStorage {
  readonly location: string;
  /** The variables that members need. */
  readonly environment: Readonly<Record<string, string>>;
  record(): Promise<WitnessRecord>;
  /** Leaves the member's operations without a response until {@link heal}. They may take effect nevertheless. */
  cut(member: ClusterMember, lost: "requests" | "responses"): void;
  heal(): void;
  stop(): Promise<unknown>;
}

/** The interval at which new worker processes are paused. It is shorter than their start. */
const PAUSE_INTERVAL_MS = 25;

/** Either kind of cut pauses the member's worker process, as a hard NFS mount would. Its writes take effect late. */
export function directoryStorage(directory: string): TestStorage {
  const paused = new Set<number>();
  const timers: NodeJS.Timeout[] = [];
  const heal = (): void => {
    timers.splice(0).forEach(clearInterval);
    for (const pid of paused) ifRunning(() => process.kill(pid, "SIGCONT"));
    paused.clear();
  };
  const pauseWorkers = ({ pid: parent }: ClusterMember): void => {
    for (const pid of readFileSync(`/proc/${parent}/task/${parent}/children`, "latin1").match(/\d+/g) ?? []) {
      if (!readFileSync(`/proc/${pid}/cmdline`, "latin1").includes("witness-worker")) continue;
      process.kill(Number(pid), "SIGSTOP");
      paused.add(Number(pid));
    }
  };
  return {
    location: directory,
    environment: {},
    record: async () => decoded(await until("the record is listed", () => readdirSync(directory)[0])),
    cut(member) {
      const pause = (): void => ifRunning(() => pauseWorkers(member));
      pause();
      // A member replaces a worker that hangs.
      timers.push(setInterval(pause, PAUSE_INTERVAL_MS));
    },
    heal,
    stop: async () => heal(),
  };
}

/** MinIO runs on a host of its own. A cut drops the packets of one direction. */
export async function minioStorage(directory: string, network: NamespacedNetwork): Promise<TestStorage> {
  const host = await network.addHost();
  const { process: server, client, environment } = await startMinio(directory, {}, host);
  const Bucket = "witnesses";
  await client.send(new CreateBucketCommand({ Bucket }));
  let Key: string | undefined;
  const cuts: [from: Host, to: Host][] = [];
  return {
    location: `s3://${Bucket}/site`,
    environment,
    async record() {
      // An empty object is the tombstone of a deleted record.
      Key ??= (await client.send(new ListObjectsV2Command({ Bucket }))).Contents!.find(({ Size }) => Size! > 0)!.Key;
      return decoded(await (await client.send(new GetObjectCommand({ Bucket, Key }))).Body!.transformToString());
    },
    cut(member, lost) {
      cuts.push(lost === "requests" ? [member.host, host] : [host, member.host]);
      network.cut(...cuts.at(-1)!);
    },
    heal() {
      for (const cut of cuts.splice(0)) network.reconnect(...cut);
    },
    stop: () => server.stop(),
  };
}

function decoded(text: string): WitnessRecord {
  const record = decodeRecord(text);
  assert.ok(record !== "corrupt", `the record is corrupt: ${text}`);
  return record;
}

/** Ignores the error that `act` gets if a process has exited. */
function ifRunning(act: () => void): void {
  try {
    act();
  } catch (error) {
    if (!["ESRCH", "ENOENT"].includes((error as NodeJS.ErrnoException).code!)) throw error;
  }
}
