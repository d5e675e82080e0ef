/**
 * Resolves and refreshes the S3 credentials. Keys in environment variables take precedence, as in the AWS CLI.
 * Otherwise the SDK's default chain is used: a profile, a web identity token (IRSA), the container endpoint (ECS, EKS
 * Pod Identity), and the instance role.
 *
 * The chain is rebuilt for each refresh, because it caches the contents of files that may be rotated while a backup
 * runs.
 */
import type { S3ClientConfig } from "@aws-sdk/client-s3";
import { fromHttp } from "@aws-sdk/credential-provider-http";
import { defaultProvider } from "@aws-sdk/credential-provider-node";
import { externalDataInterceptor } from "@smithy/core/config";
import { cleanValue } from "../../../system/clean-value.ts";
import { CredentialsError, credentialsFailure } from "./s3-errors.ts";
import { type Profile, readProfile, readText, type Variables } from "./s3-settings.ts";

type Chain = ReturnType<typeof defaultProvider>;
type Caller = Parameters<Chain>[0];
type Identity = Awaited<ReturnType<Chain>>;

/** Credentials are refreshed this long before they expire, or after half of their lifetime if that is later. */
const RENEWAL_LEAD_MS = 5 * 60_000;
/** Credentials from a file have no expiry time, so the file is reread after this interval. */
const UNDATED_MS = 60_000;
/**
 * The timeout for the SDK's entire credential provider chain, because a credential_process has no timeout of its own.
 * It is below the one-minute timeout for listing backups.
 */
const SEARCH_MS = 55_000;
/** A witness renews its credentials for years. No request outlasts the ten renewals that this many secrets cover. */
const SECRETS_MAX = 30;

export class BucketCredentials {
  /** The keys and tokens that were used last, oldest first, so that they can be redacted from error messages. */
  readonly secrets: Set<string> = new Set();
  readonly #variables: Variables;
  #current: { readonly identity: Identity; readonly renewAtMs: number } | null = null;
  #renewal: Promise<Identity> | null = null;

  constructor(variables: Variables) {
    this.#variables = variables;
  }

  /**
   * Returns the credential provider for the S3 client. The client calls it for each request, and calls its `invalidate`
   * before it retries after ExpiredToken.
   */
  provider(): NonNullable<S3ClientConfig["credentials"]> {
    const invalidate = (): void => {
      this.#current = null;
    };
    return Object.assign((caller?: Caller) => this.#get(caller), { memoized: true, invalidate });
  }

  async #get(caller: Caller): Promise<Identity> {
    const current = this.#current;
    if (current !== null && Date.now() < current.renewAtMs) return current.identity;
    this.#renewal ??= this.#renew(caller).finally(() => {
      this.#renewal = null;
    });
    return this.#renewal;
  }

  async #renew(caller: Caller): Promise<Identity> {
    const identity = await this.#find(caller).catch((error) => {
      // If the credential source is down, keep using the previous credentials while they are valid.
      const earlier = this.#current?.identity;
      if (earlier === undefined || (earlier.expiration?.getTime() ?? Number.POSITIVE_INFINITY) <= Date.now())
        throw error;
      return earlier;
    });
    const { accessKeyId, secretAccessKey, sessionToken, expiration } = identity;
    const used = [accessKeyId, secretAccessKey, sessionToken].filter((secret): secret is string => Boolean(secret));
    for (const secret of [...used, ...[...this.secrets].slice(0, used.length - SECRETS_MAX)])
      this.secrets.delete(secret);
    for (const secret of used) this.secrets.add(secret);
    const leftMs = expiration === undefined ? null : expiration.getTime() - Date.now();
    const usedMs = leftMs === null ? UNDATED_MS : Math.max(leftMs - RENEWAL_LEAD_MS, leftMs / 2);
    this.#current = { identity, renewAtMs: Date.now() + usedMs };
    return identity;
  }

  async #find(caller: Caller): Promise<Identity> {
    const variables = this.#variables;
    const { AWS_ACCESS_KEY_ID: accessKeyId, AWS_SECRET_ACCESS_KEY: secretAccessKey, AWS_SESSION_TOKEN } = variables;
    if (accessKeyId !== undefined && secretAccessKey !== undefined) {
      const token = AWS_SESSION_TOKEN === undefined ? {} : { sessionToken: AWS_SESSION_TOKEN };
      return checked({ accessKeyId, secretAccessKey, ...token }, (name) => name);
    }
    // With only one of the two keys set, the chain would silently fall back to another identity, such as the instance
    // role.
    if (accessKeyId !== undefined || secretAccessKey !== undefined) {
      throw new CredentialsError("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY are not both set");
    }
    const profile = await readProfile(variables);
    if (variables.AWS_PROFILE !== undefined && profile.values === null) {
      const { filepath, configFilepath } = profile.location;
      const missing = `the profile that AWS_PROFILE names is neither in ${filepath} nor in ${configFilepath}`;
      throw new CredentialsError([missing, ...profile.problems].join("; "));
    }
    const identity = await fromChain(variables, profile, caller);
    return checked(identity, (name) => `the ${name.toLowerCase()} from ${sourceOf(variables, profile)}`);
  }
}

async function fromChain(variables: Variables, profile: Profile, caller: Caller): Promise<Identity> {
  for (const path of [variables.AWS_WEB_IDENTITY_TOKEN_FILE, profile.values?.web_identity_token_file]) {
    if (path !== undefined) externalDataInterceptor.interceptToken(path, tokenIn(path, "the web identity token"));
  }
  const containerFile = variables.AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE;
  const containerToken = containerFile && {
    awsContainerAuthorizationTokenFile: "",
    awsContainerAuthorizationToken: tokenIn(containerFile, "the container's authorization token"),
  };
  const source = sourceOf(variables, profile);
  // The credential chain's error only says that no provider has credentials. Each provider's reason appears only in the
  // chain's log, so collect the log lines.
  const reasons: string[] = [];
  const ignore = (): void => {};
  const logger = { debug: (line: unknown) => reasons.push(String(line)), info: ignore, warn: ignore, error: ignore };
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<never>((_, reject) => {
    timer = setTimeout(() => reject(new Error("TimeoutError")), SEARCH_MS);
  });
  try {
    const options = { ...profile.location, ...containerToken, logger };
    // Call the container provider directly, because the default chain neither throws nor logs its errors.
    const provider = source === CONTAINER ? fromHttp(options) : defaultProvider(options);
    return await Promise.race([provider(caller), late]);
  } catch (error) {
    const isDisabled = source === INSTANCE && (variables.AWS_EC2_METADATA_DISABLED ?? "false") !== "false";
    const failure = isDisabled ? "AWS_EC2_METADATA_DISABLED is set" : credentialsFailure(error as Error, reasons);
    const message =
      source === INSTANCE
        ? `there are no credentials: no AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, no profile with keys, no role of a pod, and none of an instance (${failure})`
        : `no credentials came from ${source}: ${failure}`;
    throw new CredentialsError([message, ...profile.problems].join("; "));
  } finally {
    clearTimeout(timer);
  }
}

const CONTAINER = "the container's credentials endpoint";
const INSTANCE = "the instance metadata service";

/** Describes the first configured credential source, in the chain's order. */
function sourceOf(variables: Variables, { location, values }: Profile): string {
  const profile = `the profile ${JSON.stringify(location.profile)}`;
  if (values?.role_arn) return `STS for the role of ${profile}`;
  if (values?.aws_access_key_id || values?.aws_secret_access_key) return `the keys of ${profile}`;
  if (values?.credential_process) return `the credential_process of ${profile}`;
  if (values?.sso_session || values?.sso_start_url || values?.login_session) return `the login of ${profile}`;
  if (variables.AWS_WEB_IDENTITY_TOKEN_FILE) return "STS for AWS_ROLE_ARN and AWS_WEB_IDENTITY_TOKEN_FILE";
  if (variables.AWS_CONTAINER_CREDENTIALS_RELATIVE_URI || variables.AWS_CONTAINER_CREDENTIALS_FULL_URI) {
    return CONTAINER;
  }
  return INSTANCE;
}

function tokenIn(path: string, what: string): string {
  try {
    return cleanValue(readText(path));
  } catch (error) {
    // The path is omitted, because it may be the token itself, set in the wrong environment variable.
    throw new CredentialsError(`the file with ${what} cannot be read (${(error as NodeJS.ErrnoException).code})`);
  }
}

/**
 * Throws if a credential contains invalid characters. `describe` maps an environment variable's name to a description
 * of the value's source.
 */
function checked(identity: Identity, describe: (variable: string) => string): Identity {
  const values = {
    AWS_ACCESS_KEY_ID: identity.accessKeyId,
    AWS_SECRET_ACCESS_KEY: identity.secretAccessKey,
    AWS_SESSION_TOKEN: identity.sessionToken ?? "",
  };
  for (const [name, value] of Object.entries(values)) {
    if (/\p{Cc}/u.test(value)) {
      throw new CredentialsError(`${describe(name)} has a line break or another control character inside`);
    }
    // The secret key is exempt from the ASCII check, because it is never sent in a header and some servers allow any
    // characters in it.
    if (name !== "AWS_SECRET_ACCESS_KEY" && /\P{ASCII}/u.test(value)) {
      throw new CredentialsError(`${describe(name)} has a character that is not ASCII, such as a typographic quote`);
    }
  }
  return identity;
}
