/**
 * How long does `quorate history KEY --from s3://…` take over a day of continuous backup? MinIO holds one full backup
 * and INCREMENTS (default: 8640) increments with one put each, behind a proxy that adds a round trip of 30 ms. No member
 * runs. ENCRYPTED=1 encrypts the files, and BEFORE names another build, whose rounds alternate with this one's.
 *
 * A member writes the full backup. The increments are generated, because a member would need hours for them.
 */
import { execFile } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { promisify } from "node:util";
import { PutObjectCommand } from "@aws-sdk/client-s3";
import { KeyValue } from "@quorate/api/messages";
import { type Backup, backupOf } from "@quorate/backups/format/backup-names";
import { writeRecord, writeRevision } from "@quorate/backups/format/increment-body";
import { incrementName } from "@quorate/backups/format/increment-names";
import { listWithMarkers, openDestination } from "@quorate/host/backups";
import { freePort } from "@quorate/local-cluster/free-ports";
import { Writer } from "@quorate/protobuf";
import { generateIdentity, identityToRecipient } from "age-encryption";
import { packIncrement } from "../packages/host/src/backups/increment-file.ts";
import { encryptBytes } from "../packages/host/src/offline-tools/encrypted-snapshot.ts";
import { MINIO_KEYS, startMinio } from "../tests/harness/minio.ts";
import { until } from "../tests/harness/processes.ts";
import { distantPort } from "./load/latency-proxy.ts";
import { median } from "./load/rows.ts";
import { BEFORE, newDirectory, QUORATE, withServer } from "./load/servers.ts";
import { roundsOr, setting } from "./load/settings.ts";

const INCREMENT_COUNT = setting("INCREMENTS", 8640);
const IS_ENCRYPTED = process.env.ENCRYPTED === "1";
const ROUNDS = roundsOr(3);
const ROUND_TRIP_MS = 30;
const CONCURRENT_UPLOADS = 8;
const KEY = "app/config";

const root = newDirectory("quorate");
const identity = await generateIdentity();
const recipient = await identityToRecipient(identity);
const identityPath = join(root, "identity");
writeFileSync(identityPath, identity, { mode: 0o600 });

const minio = await startMinio(root);
try {
  await storeIncrements(await storeFullBackup());
  await measure(await distantPort(minio.port, ROUND_TRIP_MS));
} finally {
  minio.client.destroy();
  await minio.process.stop();
  rmSync(root, { recursive: true });
}

async function measure(port: number): Promise<void> {
  const programs = BEFORE === "" ? [QUORATE] : [BEFORE, QUORATE];
  const builds = programs.map((program) => ({ program, seconds: [] as number[] }));
  for (let round = 0; round < ROUNDS; round++) {
    for (const { program, seconds } of builds) seconds.push(await secondsOfHistory(program, port));
  }

  for (const { program, seconds } of builds) {
    const rounds = seconds.map((each) => each.toFixed(1)).join(", ");
    console.log(`${program}: ${INCREMENT_COUNT} increments in ${median(seconds).toFixed(1)} s (rounds: ${rounds})`);
  }
}

async function secondsOfHistory(program: string, port: number): Promise<number> {
  const args = [program, "history", KEY, "--from=s3://vault/day", "--write-out=json"];
  // Keep the command away from a cluster that may run on this machine.
  args.push(`--endpoints=127.0.0.1:${await freePort()}`);
  if (IS_ENCRYPTED) args.push(`--identity=${identityPath}`);
  const env = {
    ...MINIO_KEYS,
    AWS_ENDPOINT_URL: `http://127.0.0.1:${port}`,
    AWS_EC2_METADATA_DISABLED: "true",
    HOME: root,
  };

  const startedMs = performance.now();
  const { stdout } = await promisify(execFile)(process.execPath, args, { env, maxBuffer: 2 ** 28 });
  const seconds = (performance.now() - startedMs) / 1000;

  const versionCount = stdout.split("\n").filter(Boolean).length;
  if (versionCount !== INCREMENT_COUNT)
    throw new Error(`${program} printed ${versionCount} of ${INCREMENT_COUNT} versions`);
  return seconds;
}

/** Uploads the first backup of a new member, with its markers. */
async function storeFullBackup(): Promise<Backup> {
  const place = join(root, "backups");
  mkdirSync(place);
  const flags = [`--backup-to=${place}`, "--backup-continuous=10s"];
  if (IS_ENCRYPTED) flags.push(`--backup-encrypt-to=${recipient}`);

  const hasBackup = (): boolean => readdirSync(place).some((name) => backupOf(name) !== null);
  await withServer("quorate", () => until("the member makes a backup", hasBackup), { flags });
  for (const name of readdirSync(place)) await upload(name, readFileSync(join(place, name)));

  const [backup] = await listWithMarkers(await openDestination(place));
  return backup!;
}

async function storeIncrements(base: Backup): Promise<void> {
  const storeFrom = async (first: number): Promise<void> => {
    for (let index = first; index < INCREMENT_COUNT; index += CONCURRENT_UPLOADS) await storeIncrement(base, index);
  };
  await Promise.all(Array.from({ length: CONCURRENT_UPLOADS }, (_, first) => storeFrom(first)));
}

async function storeIncrement(base: Backup, index: number): Promise<void> {
  const afterRevision = base.revision + index;
  const revision = afterRevision + 1;
  // The puts are a millisecond apart, so that none is dated into the future.
  const timeMs = base.timeMs + index;
  const record = KeyValue.encode({
    key: Buffer.from(KEY),
    value: Buffer.from(`value ${index}`),
    createRevision: base.revision + 1,
    modRevision: revision,
    version: index + 1,
  });

  const body = new Writer();
  body.varint(timeMs);
  writeRevision(body, revision, { revision, timeMs, user: "", address: "127.0.0.1", request: "put" });
  writeRecord(body, 0, false, record);

  const { chain, sequence } = base.link!;
  const increment = { clusterId: base.clusterId, chain, sequence: sequence + index, timeMs, afterRevision, revision };
  const name = incrementName(increment, IS_ENCRYPTED);
  const contents = await buffer(packIncrement(name, [body.bytes()]));
  await upload(name, IS_ENCRYPTED ? await encryptBytes(contents, [recipient]) : contents);
}

async function upload(name: string, contents: Uint8Array): Promise<void> {
  await minio.client.send(new PutObjectCommand({ Bucket: "vault", Key: `day/${name}`, Body: contents }));
}
