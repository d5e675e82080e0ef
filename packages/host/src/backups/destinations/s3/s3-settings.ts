/**
 * Reads the S3 endpoint, region and addressing style from the AWS_* environment variables and the profile in ~/.aws.
 * The SDK can do this too, but it does not clean up values, and its default addressing style fails with most
 * S3-compatible servers.
 */

import { readFileSync } from "node:fs";
import { isIP } from "node:net";
import { homedir } from "node:os";
import { join } from "node:path";
import { nullOnError } from "@quorate/platform";
import { decodeText } from "@quorate/platform/text-decoding";
import { externalDataInterceptor, parseKnownFiles } from "@smithy/core/config";
import { cleanValue } from "../../../system/clean-value.ts";

/** The non-empty AWS_* environment variables, each passed through {@link cleanValue}, and HOME. */
export type Variables = Readonly<Partial<Record<string, string>>>;

export interface Profile {
  /** The options with which the SDK finds this profile. */
  readonly location: { readonly profile: string; readonly filepath: string; readonly configFilepath: string };
  /**
   * The profile's settings, or null if neither file defines the profile. Nested settings have names such as
   * `s3.addressing_style`.
   */
  readonly values: Variables | null;
  /** The `services` section that the profile refers to. */
  readonly services: Variables;
  /** One message for each file that could not be read. A missing default file is not reported. */
  readonly problems: readonly string[];
}

export interface BucketSettings {
  readonly region: string;
  /** The server's URL, or undefined for the AWS endpoint of the region. */
  readonly endpoint: string | undefined;
  /** True if the bucket name goes into the URL path, and false if it goes into the host name. */
  readonly isPathStyle: boolean;
  /** The trusted CA certificates as PEM. They replace Node's built-in list. */
  readonly ca: Buffer | undefined;
  /** True if uploads carry the SDK's CRC-32 instead of an MD5. */
  readonly usesSdkChecksums: boolean;
}

export function variablesOf(environment: NodeJS.ProcessEnv): Variables {
  const cleaned = Object.entries(environment)
    .filter(([name]) => name.startsWith("AWS_"))
    .map(([name, value = ""]) => [name, cleanValue(value)]);
  return { HOME: environment.HOME, ...Object.fromEntries(cleaned.filter(([, value]) => value !== "")) };
}

/** Reads a text file in UTF-8, or in the UTF-16 that Windows PowerShell writes. Throws file system errors. */
export function readText(path: string): string {
  return decodeText(readFileSync(path));
}

/**
 * Rereads the credentials and config files, and makes the SDK's credential providers see the same cleaned text. Rejects
 * if an environment variable names a file that exists but cannot be read.
 */
export async function readProfile(variables: Variables): Promise<Profile> {
  const problems: string[] = [];
  // A container may run under a user ID that has no entry in /etc/passwd.
  const home = variables.HOME || (nullOnError(homedir) ?? "/");
  const [filepath, configFilepath] = (["AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE"] as const).map((variable) => {
    const usual = variable === "AWS_CONFIG_FILE" ? "~/.aws/config" : "~/.aws/credentials";
    const given = variables[variable] ?? usual;
    const path = given.startsWith("~/") ? join(home, given.slice(2)) : given;
    let text = "";
    try {
      text = readText(path);
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      // Fail instead of ignoring the file: without its endpoint_url, the backups would be sent to AWS.
      if (given !== usual && code !== "ENOENT")
        throw new Error(`${variable} names a file that cannot be read (${code})`);
      if (given !== usual || code !== "ENOENT") problems.push(`${path} cannot be read (${code})`);
    }
    // Only single-word values are unquoted, because a credential_process command may begin and end with quoted words.
    externalDataInterceptor.interceptFile(path, text.replace(/=[ \t]*(["'])([^"'\s]+)\1[ \t]*$/gm, "= $2"));
    return path;
  }) as [string, string];
  const location = { profile: variables.AWS_PROFILE ?? "default", filepath, configFilepath };
  const sections = await parseKnownFiles(location);
  const values = Object.hasOwn(sections, location.profile) ? sections[location.profile]! : null;
  return { location, values, services: sections[`services.${values?.services}`] ?? {}, problems };
}

/**
 * Resolves the settings; environment variables override the profile. Rejects with an Error that names the invalid
 * setting but not its value.
 */
export async function settingsOf(bucket: string, variables: Variables): Promise<BucketSettings> {
  // If the keys come from environment variables, ignore the default profile, because the profile may be for another
  // account and server.
  const hasProfile = !variables.AWS_ACCESS_KEY_ID || variables.AWS_PROFILE || variables.AWS_CONFIG_FILE;
  const profile = hasProfile ? await readProfile(variables) : null;
  const values = profile?.values ?? {};

  const region = variables.AWS_REGION ?? variables.AWS_DEFAULT_REGION ?? values.region ?? "us-east-1";
  if (!/^[\w-]+$/.test(region)) throw new Error("AWS_REGION is not the name of a region");
  const endpoint = endpointOf(
    variables.AWS_ENDPOINT_URL_S3 ??
      variables.AWS_ENDPOINT_URL ??
      profile?.services["s3.endpoint_url"] ??
      values["s3.endpoint_url"] ??
      values.endpoint_url,
  );
  const style = variables.AWS_S3_ADDRESSING_STYLE ?? values["s3.addressing_style"] ?? "auto";
  const checksums = variables.AWS_REQUEST_CHECKSUM_CALCULATION ?? values.request_checksum_calculation;
  return {
    region,
    endpoint: endpoint === undefined ? undefined : `${endpoint.origin}${endpoint.pathname.replace(/\/+$/, "")}`,
    isPathStyle: isPathStyle(style.toLowerCase(), bucket, endpoint),
    ca: caIn(variables.AWS_CA_BUNDLE ?? values.ca_bundle),
    usesSdkChecksums: checksums?.toLowerCase() === "when_supported",
  };
}

function endpointOf(given: string | undefined): URL | undefined {
  if (given === undefined) return undefined;
  const url = URL.canParse(given) ? new URL(given) : null;
  if (url === null || !/^https?:$/.test(url.protocol) || url.username !== "" || url.password !== "") {
    throw new Error("AWS_ENDPOINT_URL has to be http://HOST:PORT or https://HOST:PORT, without a user");
  }
  return url;
}

function isPathStyle(style: string, bucket: string, endpoint: URL | undefined): boolean {
  // A wildcard certificate matches only one label, so it does not cover a bucket name with dots.
  const exceedsCertificate = bucket.includes(".") && endpoint?.protocol !== "http:";
  if (style === "path") return true;
  if (style === "auto") return endpoint !== undefined || exceedsCertificate;
  if (style !== "virtual") throw new Error("AWS_S3_ADDRESSING_STYLE has to be virtual, path or auto");
  // Reject virtual-hosted addressing with an IP address endpoint, or with a dotted bucket name over HTTPS. In both
  // cases the SDK would silently fall back to path-style addressing.
  if (endpoint !== undefined && isIP(endpoint.hostname.replace(/^\[|\]$/g, "")) !== 0) {
    throw new Error("the addressing style virtual needs a host name in AWS_ENDPOINT_URL, and not an IP address");
  }
  if (exceedsCertificate) throw new Error("over HTTPS, the addressing style virtual needs a bucket name without dots");
  return false;
}

function caIn(path: string | undefined): Buffer | undefined {
  try {
    return path === undefined ? undefined : Buffer.from(cleanValue(readText(path)));
  } catch (error) {
    throw new Error(`AWS_CA_BUNDLE cannot be read: ${(error as Error).message}`, { cause: error });
  }
}
