/**
 * Reads the AWS_* variables and the profile in ~/.aws: which server has the bucket, and how it is addressed. The SDK has defaults of
 * its own for all of this, but takes values literally, and addresses the servers of other providers in a way that most do not serve.
 */
import { readFileSync } from "node:fs";
import { isIP } from "node:net";
import { homedir } from "node:os";
import { join } from "node:path";
import { externalDataInterceptor, parseKnownFiles } from "@smithy/core/config";

/** The AWS_* variables that are not empty, each passed through {@link cleanValue}, and HOME. */
export type Variables = Readonly<Partial<Record<string, string>>>;

export interface Profile {
  /** The options by which the SDK finds this profile. */
  readonly location: { readonly profile: string; readonly filepath: string; readonly configFilepath: string };
  /** Null if neither file has the profile. Nested settings have names such as `s3.addressing_style`. */
  readonly values: Variables | null;
  /** The `services` section that the profile refers to. */
  readonly services: Variables;
  /** Says which files could not be read. A default file that does not exist is no problem. */
  readonly problems: readonly string[];
}

export interface BucketSettings {
  readonly region: string;
  /** Undefined: Amazon's server in the region. */
  readonly endpoint: string | undefined;
  /** True: the bucket's name is in the path. False: it is in the host name. */
  readonly isPathStyle: boolean;
  /** PEM, trusted instead of Node's own CAs. */
  readonly ca: Buffer | undefined;
  /** Uploads carry the SDK's CRC-32 instead of an MD5. */
  readonly usesSdkChecksums: boolean;
}

/** Removes what a Secret, an editor or an env file leaves around a value: a byte order mark, white space, and one pair of quotes. */
export function cleanValue(text: string): string {
  const trimmed = text.trim();
  return /^(["']).*\1$/s.test(trimmed) ? trimmed.slice(1, -1).trim() : trimmed;
}

export function variablesOf(environment: NodeJS.ProcessEnv): Variables {
  const cleaned = Object.entries(environment)
    .filter(([name]) => name.startsWith("AWS_"))
    .map(([name, value = ""]) => [name, cleanValue(value)]);
  return { HOME: environment.HOME, ...Object.fromEntries(cleaned.filter(([, value]) => value !== "")) };
}

/** Reads UTF-8, or the UTF-16 that Windows PowerShell writes. Throws the system's error. */
export function readText(path: string): string {
  const bytes = readFileSync(path);
  return bytes.toString(bytes[0] === 0xff && bytes[1] === 0xfe ? "utf16le" : "utf8");
}

/**
 * Reads both files again at each call, and makes the SDK's credential providers see the same, cleaned text. Rejects if a variable names a
 * file that exists and cannot be read.
 */
export async function readProfile(variables: Variables): Promise<Profile> {
  const problems: string[] = [];
  const [filepath, configFilepath] = (["AWS_SHARED_CREDENTIALS_FILE", "AWS_CONFIG_FILE"] as const).map((variable) => {
    const usual = variable === "AWS_CONFIG_FILE" ? "~/.aws/config" : "~/.aws/credentials";
    const given = variables[variable] ?? usual;
    const path = given.startsWith("~/") ? join(homeOf(variables), given.slice(2)) : given;
    let text = "";
    try {
      text = readText(path);
    } catch (error) {
      const { code } = error as NodeJS.ErrnoException;
      // Without the file's endpoint_url the backups would be sent to Amazon.
      if (given !== usual && code !== "ENOENT")
        throw new Error(`${variable} names a file that cannot be read (${code})`);
      if (given !== usual || code !== "ENOENT") problems.push(`${path} cannot be read (${code})`);
    }
    // Values are unquoted only if they are one word: a credential_process may begin and end with quoted words.
    externalDataInterceptor.interceptFile(path, text.replace(/=[ \t]*(["'])([^"'\s]+)\1[ \t]*$/gm, "= $2"));
    return path;
  }) as [string, string];
  const location = { profile: variables.AWS_PROFILE ?? "default", filepath, configFilepath };
  const sections = await parseKnownFiles(location);
  const values = Object.hasOwn(sections, location.profile) ? sections[location.profile]! : null;
  return { location, values, services: sections[`services.${values?.services}`] ?? {}, problems };
}

function homeOf(variables: Variables): string {
  try {
    return variables.HOME || homedir();
  } catch {
    // A container may run under a user id that has no entry in /etc/passwd.
    return "/";
  }
}

/** Variables come before the profile. Rejects with an Error that names the setting which is wrong, and not its value. */
export async function settingsOf(bucket: string, variables: Variables): Promise<BucketSettings> {
  // Keys in variables may be for another account and server than the default profile of whoever runs the command.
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
  // A wildcard certificate covers one label before the host.
  const exceedsCertificate = bucket.includes(".") && endpoint?.protocol !== "http:";
  if (style === "path") return true;
  if (style === "auto") return endpoint !== undefined || exceedsCertificate;
  if (style !== "virtual") throw new Error("AWS_S3_ADDRESSING_STYLE has to be virtual, path or auto");
  // In these two cases the SDK would use the path without a word.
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
