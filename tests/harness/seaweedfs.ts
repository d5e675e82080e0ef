/** SeaweedFS: a real server that speaks S3, and queues competing writes of an object. */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { CreateBucketCommand, PutObjectCommand, S3Client } from "@aws-sdk/client-s3";
import { freePort } from "@quorate/local-cluster/free-ports";
import { MINIO_KEYS, type Minio } from "./minio.ts";
import { RunningCommand, until } from "./processes.ts";
import { pathOf } from "./programs.ts";

/** Starts SeaweedFS on 127.0.0.1, with its files in `folder` and a bucket "vault". The caller must stop `process`. */
export async function startSeaweedFs(folder: string): Promise<Pick<Minio, "environment" | "process">> {
  const { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey } = MINIO_KEYS;
  const credentials = [{ accessKey: accessKeyId, secretKey: secretAccessKey }];
  const config = join(folder, "s3.json");
  writeFileSync(config, JSON.stringify({ identities: [{ name: "tester", credentials, actions: ["Admin"] }] }));
  const port = await freePort();
  const args = ["server", `-dir=${folder}`, "-ip=127.0.0.1", "-master.telemetry=false", "-master.volumeSizeLimitMB=16"];
  args.push("-s3", `-s3.port=${port}`, `-s3.config=${config}`, "-s3.port.iceberg=0", "-volume.max=32");
  args.push(`-s3.localSocket=${folder}/s3.sock`, `-filer.localSocket=${folder}/filer.sock`);
  for (const part of ["master", "volume", "filer"]) args.push(`-${part}.port=${await freePort()}`);
  for (const part of ["master", "volume", "filer", "s3"]) args.push(`-${part}.port.grpc=${await freePort()}`);
  const server = new RunningCommand(pathOf("weed"), args, {
    cwd: folder,
    env: { HOME: folder, PATH: process.env.PATH },
  });
  const endpoint = `http://127.0.0.1:${port}`;
  const client = new S3Client({
    endpoint,
    region: "us-east-1",
    forcePathStyle: true,
    credentials: { accessKeyId, secretAccessKey },
  });
  try {
    // SeaweedFS 4.18 does not release the lock of an object that is written in the first moments after its start.
    let attempt = 0;
    await until("SeaweedFS stores an object twice", async () => {
      await client.send(new CreateBucketCommand({ Bucket: "vault" })).catch(() => {});
      const object = { Bucket: "vault", Key: `ready-${attempt++}`, Body: "yes" };
      const put = (): Promise<unknown> =>
        client.send(new PutObjectCommand(object), { abortSignal: AbortSignal.timeout(2000) });
      return put()
        .then(put)
        .catch(() => null);
    });
  } catch (error) {
    await server.stop();
    throw new Error(`SeaweedFS did not start; it wrote:\n${server.output}`, { cause: error });
  }
  return { process: server, environment: { ...MINIO_KEYS, AWS_ENDPOINT_URL: endpoint } };
}
