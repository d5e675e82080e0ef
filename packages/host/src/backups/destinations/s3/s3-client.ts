/** Configures the AWS SDK's S3 client so that both AWS and S3-compatible servers accept its requests. */

import { createHash, getFips } from "node:crypto";
import { S3Client } from "@aws-sdk/client-s3";
import { cleanValue } from "../../../system/clean-value.ts";
import { MachineTimers } from "../../../system/clock.ts";
import { BucketCredentials } from "./s3-credentials.ts";
import { BucketRequests, type Timeouts } from "./s3-request-handler.ts";
import { type RetryOptions, RetryStrategy } from "./s3-retries.ts";
import { settingsOf, variablesOf } from "./s3-settings.ts";

export type Timing = Timeouts & RetryOptions;

/**
 * The timeouts of S3 requests. They are chosen so that listing the backups finishes within its one-minute limit. That
 * minute must cover two stalled requests (`stallMs` each), plus a third of `stallMs` for aborting abandoned uploads.
 */
export const TIMING: Timing = {
  stallMs: 25_000,
  slowestBytesPerSecond: 32 * 1024,
  completionMs: 5 * 60_000,
  backoffMs: 250,
  timers: new MachineTimers(),
};

export interface BucketClient {
  readonly s3: S3Client;
  readonly requests: BucketRequests;
  readonly secrets: ReadonlySet<string>;
}

/**
 * Creates the client and resolves the credentials, without contacting S3. Rejects with an Error that names the missing
 * or invalid setting.
 */
export async function openClient(
  bucket: string,
  environment: NodeJS.ProcessEnv,
  timing: Timing,
): Promise<BucketClient> {
  prepareProcessVariables();
  const variables = variablesOf(environment);
  const { region, endpoint, isPathStyle, ca, usesSdkChecksums } = await settingsOf(bucket, variables);
  const credentials = new BucketCredentials(variables);
  const requests = new BucketRequests(ca, timing);
  // OpenSSL has no MD5 in FIPS mode, and the directory buckets of S3 Express do not support Content-MD5.
  const usesMd5 = !usesSdkChecksums && getFips() === 0 && !/--xa?-s3$/.test(bucket);
  const s3 = new S3Client({
    // The SDK accepts only region names that are valid in a host name.
    region: region.replaceAll("_", "-"),
    ...(endpoint === undefined ? {} : { endpoint, useDualstackEndpoint: false, useFipsEndpoint: false }),
    ignoreConfiguredEndpointUrls: true,
    forcePathStyle: isPathStyle,
    credentials: credentials.provider(),
    requestHandler: requests,
    retryStrategy: new RetryStrategy(timing),
    // The mode "auto" would query the instance metadata service.
    defaultsMode: "standard",
    // Many servers reject the SDK's default checksums, and some proxies reject Expect: 100-continue.
    requestChecksumCalculation: usesMd5 ? "WHEN_REQUIRED" : "WHEN_SUPPORTED",
    responseChecksumValidation: "WHEN_REQUIRED",
    expectContinueHeader: false,
  });
  if (usesMd5) addContentMd5(s3);
  if (region.includes("_")) signFor(s3, region);
  await s3.config.credentials();
  return { s3, requests, secrets: credentials.secrets };
}

/**
 * Strips surrounding whitespace and quotes from the AWS_* environment variables. They are changed in `process.env`
 * itself, because the SDK's credential chain reads them from there.
 */
function prepareProcessVariables(): void {
  for (const [name, value = ""] of Object.entries(process.env)) {
    if (name.startsWith("AWS_")) process.env[name] = cleanValue(value);
  }
}

/**
 * Adds Content-MD5 to uploads. A bucket with Object Lock rejects uploads without a checksum, and MD5 is the only
 * checksum that all S3-compatible servers support.
 */
function addContentMd5(s3: S3Client): void {
  s3.middlewareStack.add(
    (next) => (args) => {
      const { body, headers } = args.request as { body: unknown; headers: Record<string, string> };
      if (body instanceof Uint8Array && "Body" in args.input && args.input.Body !== undefined) {
        headers["content-md5"] = createHash("md5").update(body).digest("base64");
      }
      return next(args);
    },
    { step: "build" },
  );
}

/**
 * Signs requests with the region name exactly as configured. Ceph and MinIO allow any region name, and compare their
 * own name with the region in the signature.
 */
function signFor(s3: S3Client, signingRegion: string): void {
  const { endpointProvider } = s3.config;
  s3.config.endpointProvider = (parameters, context) => {
    const endpoint = endpointProvider(parameters, context);
    const authSchemes = (endpoint.properties?.authSchemes ?? []).map((scheme) => ({ ...scheme, signingRegion }));
    return { ...endpoint, properties: { ...endpoint.properties, authSchemes } } as typeof endpoint;
  };
}
