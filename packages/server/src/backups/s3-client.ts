/** Configures the AWS SDK's S3 client so that Amazon and the servers of other providers all accept its requests. */

import { createHash, getFips } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { S3Client, type S3ClientConfig } from "@aws-sdk/client-s3";
import { Backoff } from "@quorate/platform";
import { BucketCredentials } from "./s3-credentials.ts";
import { StalledError } from "./s3-errors.ts";
import { BucketRequests, type Timeouts } from "./s3-request-handler.ts";
import { cleanValue, settingsOf, variablesOf } from "./s3-settings.ts";

export interface Timing extends Timeouts {
  /** The pause before the first retry is at most so long. It doubles with each further one. */
  readonly backoffMs: number;
}

/** Two stalls in a row, after a third of one for abandoned uploads, end within the minute that a listing may take. */
export const TIMING: Timing = {
  stallMs: 25_000,
  slowestBytesPerSecond: 32 * 1024,
  completionMs: 5 * 60_000,
  backoffMs: 250,
};

export const RETRIES_MAX = 4;

export interface BucketClient {
  readonly s3: S3Client;
  readonly requests: BucketRequests;
  readonly secrets: ReadonlySet<string>;
}

/** Finds the credentials, and sends nothing to S3 yet. Rejects with an Error that names the setting which is missing or wrong. */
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
  // OpenSSL has no MD5 in FIPS mode.
  const usesMd5 = !usesSdkChecksums && getFips() === 0;
  const s3 = new S3Client({
    // The SDK takes only regions that can be part of a host name.
    region: region.replaceAll("_", "-"),
    ...(endpoint === undefined ? {} : { endpoint, useDualstackEndpoint: false, useFipsEndpoint: false }),
    ignoreConfiguredEndpointUrls: true,
    forcePathStyle: isPathStyle,
    credentials: credentials.provider(),
    requestHandler: requests,
    retryStrategy: retryStrategyOf(timing),
    // The mode "auto" would ask the instance metadata service.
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

/** Waits before a retry; `count` is the number of retries so far. Members that have failed together do not retry together. */
export function backOff({ backoffMs }: Timing, count: number): Promise<void> {
  const backoff = new Backoff({ minMs: backoffMs, maxMs: backoffMs * 2 ** RETRIES_MAX });
  return sleep(backoff.delayMs(count + 1) * (0.5 + Math.random() / 2));
}

/** The credential chain reads the variables of the process itself, so they are cleaned in place. */
function prepareProcessVariables(): void {
  for (const [name, value = ""] of Object.entries(process.env)) {
    if (name.startsWith("AWS_")) process.env[name] = cleanValue(value);
  }
  // The warning is about later versions of the SDK than the one that is bundled.
  process.env.AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED = "true";
}

/** A bucket with Object Lock rejects uploads without a checksum. Content-MD5 is the one that all servers know. */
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

/** Ceph and MinIO let a region have any name, and compare it with the one in the signature. */
function signFor(s3: S3Client, signingRegion: string): void {
  const { endpointProvider } = s3.config;
  s3.config.endpointProvider = (parameters, context) => {
    const endpoint = endpointProvider(parameters, context);
    const authSchemes = (endpoint.properties?.authSchemes ?? []).map((scheme) => ({ ...scheme, signingRegion }));
    return { ...endpoint, properties: { ...endpoint.properties, authSchemes } } as typeof endpoint;
  };
}

type RetryStrategy = Extract<S3ClientConfig["retryStrategy"], { recordSuccess: unknown }>;

/**
 * The SDK says which errors are transient. Its own strategy gives up on them within a fifth of a second, and has one budget for all
 * requests, which the parts of a large upload would use up.
 */
function retryStrategyOf(timing: Timing): RetryStrategy {
  const tokenOf = (count: number) => ({ getRetryCount: () => count, getRetryDelay: () => 0 });
  return {
    acquireInitialRetryToken: async () => tokenOf(0),
    async refreshRetryTokenForRetry(token, { error, errorType }) {
      const count = token.getRetryCount();
      const isTransient = errorType === "TRANSIENT" || errorType === "THROTTLING";
      const mayRetry = error instanceof StalledError ? count === 0 : isTransient && count < RETRIES_MAX;
      if (!mayRetry) throw error;
      await backOff(timing, count);
      return tokenOf(count + 1);
    },
    recordSuccess: () => {},
  };
}
