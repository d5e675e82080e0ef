/** The locations and the users that `quorate cluster witness` accepts or rejects, with real members. */
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { DeleteObjectCommand, ListObjectsV2Command } from "@aws-sdk/client-s3";
import { FakeS3 } from "../packages/host/src/testing/fake-s3.ts";
import { SharedCluster, STABLE_LEADER, withCluster } from "./harness/cluster.ts";
import { MINIO_KEYS, startMinio } from "./harness/minio.ts";
import { runQuorate } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";
import { enableUsers } from "./harness/rpc.ts";
import { witness } from "./harness/witness-command.ts";

const PAIR = { size: 2, flags: [STABLE_LEADER] };
const root = mkdtempSync(join(tmpdir(), "quorate-witness-"));
const shared = new SharedCluster(() => PAIR);
after(async () => {
  await shared.dispose();
  rmSync(root, { recursive: true });
});

const newDirectory = (): string => mkdtempSync(join(root, "share-"));

test("invalid arguments are usage errors", () =>
  shared.with(async (cluster) => {
    for (const args of [[], [root, root], [root, "--remove"]]) {
      await witness(cluster, args, 2, "name one shared directory or s3://BUCKET/PREFIX, or give --remove");
    }
    for (const location of ["", "s3://"]) await witness(cluster, [location], 2, "invalid location");
  }));

test("a directory is created but not its parent, and a deleted record is replaced under a new ID", () =>
  shared.with(async (cluster) => {
    const [directory, missing] = [join(newDirectory(), "new"), join(root, "missing", "site")];
    await witness(cluster, [directory], 0);
    await witness(cluster, [missing], 1, `${missing} does not exist`);
    assert.ok(!existsSync(missing));
    await witness(cluster, ["remove"], 2, "--remove");
    const [deleted] = readdirSync(directory);
    rmSync(join(directory, deleted!));
    await witness(cluster, [directory], 0, `Replaced the witness at ${directory}`, "survives 1 failure");
    assert.notEqual(readdirSync(directory)[0]!.split(".")[0], deleted!.split(".")[0]);
  }));

test("with authentication, only root changes the witness", async () => {
  await shared.with(async (cluster) => {
    const directory = newDirectory();
    const { clientUrl } = cluster.members[0]!;
    await runQuorate(["ctl", "user", "add", "app:password", `--endpoints=${clientUrl}`]);
    const asRoot = `--user=${(await enableUsers(clientUrl)).join(":")}`;
    await witness(cluster, [directory], 1, "--user");
    await witness(cluster, [directory, "--user=app:password"], 1, "root");
    assert.deepEqual(readdirSync(directory), []);
    await witness(cluster, [directory, asRoot], 0);
    await witness(cluster, ["--remove", "--user=app:password"], 1, "root");
    assert.equal(readdirSync(directory).length, 1);
  });
  await shared.dispose();
});

test("on MinIO, a witness is added, replaced and removed", { skip: without("minio") }, async (t) => {
  const { process: server, client, environment } = await startMinio(newDirectory());
  t.after(() => server.stop());
  // An empty object is the tombstone of a deleted record.
  const keys = async (): Promise<string[]> =>
    (await client.send(new ListObjectsV2Command({ Bucket: "vault" }))).Contents?.filter(({ Size }) => Size! > 0).map(
      ({ Key }) => Key!,
    ) ?? [];
  // Only the members have the credentials.
  await withCluster({ ...PAIR, environment }, async (cluster) => {
    await witness(cluster, ["s3://vault/site-17"], 0, "Added a witness at s3://vault/site-17", "survives 1 failure");
    assert.match((await keys()).join(), /^site-17\/quorate-witness-\w+-\w+$/);
    await client.send(new DeleteObjectCommand({ Bucket: "vault", Key: (await keys())[0] }));
    await witness(cluster, ["s3://vault/site-17"], 0, "Replaced the witness");
    await witness(cluster, ["--remove"], 0, "Removed the witness");
    assert.deepEqual(await keys(), []);
  });
});

test("an S3 server that ignores the conditions of writes is rejected, and keeps no object", async (t) => {
  const s3 = await FakeS3.start(t);
  s3.faults.PutObject = ({ request, serve }) => {
    for (const name of ["if-match", "if-none-match"]) delete request.headers[name];
    return serve();
  };
  await withCluster({ ...PAIR, environment: { ...MINIO_KEYS, AWS_ENDPOINT_URL: s3.endpoint } }, async (cluster) => {
    await witness(cluster, ["s3://vault/site-17"], 1, "the storage has no atomic compare-and-swap");
    assert.equal(s3.objects.size, 0);
    await witness(cluster, ["--remove"], 0, "The cluster has no witness.");
  });
});

test("a witness in the backups' bucket has their server-side encryption, also for a rescue", async (t) => {
  const s3 = await FakeS3.start(t);
  s3.faults.PutObject = ({ request: { headers }, response, refuse, serve }) => {
    if (headers["x-amz-server-side-encryption-aws-kms-key-id"] !== "key-1") return refuse(403, "AccessDenied");
    response.setHeader("x-amz-server-side-encryption", headers["x-amz-server-side-encryption"]!);
    return serve();
  };
  const flags = [STABLE_LEADER, "--backup-to=s3://vault/backups", "--backup-s3-sse-kms-key-id=key-1"];
  const environment = { ...MINIO_KEYS, AWS_ENDPOINT_URL: s3.endpoint };
  await withCluster({ ...PAIR, flags, environment }, async (cluster) => {
    await witness(cluster, ["s3://vault-2/site"], 1, "403 AccessDenied");
    await witness(cluster, ["s3://vault/site"], 0, "Added a witness", "survives 1 failure");
    await Promise.all(cluster.members.map((member) => member.end("SIGKILL")));
    const args = ["cluster", "rescue", "--yes", `--data-dir=${cluster.members[0]!.directory}/data`];
    // A read of the record includes a test write, which the bucket's policy applies to.
    const { stdout, stderr } = await runQuorate(args, { environment });
    // Both verdicts come from the record. The second is for a member that was killed before it had used the witness.
    assert.match(stderr + stdout, /the witness's record shows that it has every|the witness would vote for it/);
  });
});
