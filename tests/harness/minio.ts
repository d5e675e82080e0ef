/** MinIO: a real server that speaks S3, with Object Lock, bucket names in the host name, and STS. */
import { join } from "node:path";
import { CreateBucketCommand, PutObjectLockConfigurationCommand, S3Client } from "@aws-sdk/client-s3";
import { type Host, LoopbackNetwork } from "./network.ts";
import { RunningCommand, until } from "./processes.ts";
import { pathOf } from "./programs.ts";

export const MINIO_KEYS = { AWS_ACCESS_KEY_ID: "tester", AWS_SECRET_ACCESS_KEY: "the-secret-key" } as const;

export interface Minio {
  readonly process: RunningCommand;
  readonly port: number;
  /** The environment variables with which Quorate connects to MinIO. */
  readonly environment: Readonly<Record<string, string>>;
  readonly client: S3Client;
}

/**
 * Starts MinIO with its files in `folder`, and a bucket "vault" whose objects are locked for a day. The caller must
 * stop `process`. It listens on the client port of `host`, by default a free port of 127.0.0.1. The same arguments
 * restart it.
 */
export async function startMinio(
  folder: string,
  variables: Readonly<Record<string, string>> = {},
  host?: Host,
): Promise<Minio> {
  host ??= await new LoopbackNetwork().addHost();
  const port = host.ports.client;
  const endpoint = `http://${host.address}:${port}`;
  const { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey } = MINIO_KEYS;
  const args = ["server", join(folder, "objects"), `--address=${host.address}:${port}`, `--certs-dir=${folder}/certs`];
  const server = new RunningCommand(...host.command(pathOf("minio"), args), {
    env: {
      PATH: process.env.PATH,
      HOME: folder,
      MINIO_ROOT_USER: accessKeyId,
      MINIO_ROOT_PASSWORD: secretAccessKey,
      MINIO_BROWSER: "off",
      // It would look for a newer version on the internet.
      MINIO_UPDATE: "off",
      ...variables,
    },
  });
  const client = new S3Client({
    endpoint,
    region: "us-east-1",
    forcePathStyle: true,
    credentials: { accessKeyId, secretAccessKey },
  });
  try {
    const bucket = new CreateBucketCommand({ Bucket: "vault", ObjectLockEnabledForBucket: true });
    await until("MinIO makes a bucket", () =>
      client.send(bucket).catch(({ name }: Error) => name === "BucketAlreadyOwnedByYou"),
    );
    const Rule = { DefaultRetention: { Mode: "COMPLIANCE", Days: 1 } } as const;
    const ObjectLockConfiguration = { ObjectLockEnabled: "Enabled", Rule } as const;
    await client.send(new PutObjectLockConfigurationCommand({ Bucket: "vault", ObjectLockConfiguration }));
  } catch (error) {
    await server.stop();
    throw new Error(`MinIO did not start; it wrote:\n${server.output}`, { cause: error });
  }
  return { process: server, port, environment: { ...MINIO_KEYS, AWS_ENDPOINT_URL: endpoint }, client };
}
