/**
 * Converts the SDK's errors into messages for the log output and `cluster status`. The original messages are not passed
 * on, because they can leak secrets: servers echo the key ID, signature and token, and parsers and failed commands echo
 * their input.
 */

/** An error whose message is known to contain no credentials. */
export class BucketError extends Error {}

export class CredentialsError extends BucketError {}

/** The server has neither accepted nor sent a byte within the timeout. */
export class StalledError extends BucketError {}

/** The object is in a storage class such as Glacier, and has to be restored before it can be read. */
export class ArchivedError extends BucketError {}

/** The bucket exists, and has no such object. */
class MissingObjectError extends BucketError {
  readonly kind = "MissingObject";
}

/** The fields that the SDK adds to an error for an HTTP response. */
export interface SdkError extends NodeJS.ErrnoException {
  readonly Code?: string;
  readonly Region?: string;
  readonly $metadata?: { readonly httpStatusCode?: number; readonly attempts?: number };
  readonly $response?: { readonly reason?: string; readonly headers?: Readonly<Record<string, string>> };
}

const VIRTUAL = "the server wants the bucket in the host name: set AWS_S3_ADDRESSING_STYLE=virtual";
const EXPIRED = "the session token has expired";
const BAD_TOKEN = "the session token does not belong to the key";
const NO_KMS_KEY = "there is no such KMS key; for an upload, check --backup-s3-sse-kms-key-id";

const CAUSES: Readonly<Record<string, string>> = {
  InvalidAccessKeyId: "it does not know the access key id",
  SignatureDoesNotMatch: "the secret access key is wrong, or a proxy has changed the request",
  ExpiredToken: EXPIRED,
  TokenRefreshRequired: EXPIRED,
  InvalidToken: BAD_TOKEN,
  InvalidTokenId: BAD_TOKEN,
  RequestTimeTooSkewed: "the clock of this machine differs from the server's",
  NoSuchBucket: "there is no such bucket",
  NoSuchKey: "there is no such object",
  "KMS.NotFoundException": NO_KMS_KEY,
  "kms:KeyNotFound": NO_KMS_KEY,
  SecondLevelDomainForbidden: VIRTUAL,
  PathStyleDomainForbidden: VIRTUAL,
  VirtualHostDomainRequired: VIRTUAL,
  InvalidPathAccess: VIRTUAL,
};

/** Generic error codes, for which the server's message is shown too, with possible credentials redacted. */
const VAGUE = ["InvalidRequest", "InvalidArgument", "NotImplemented", "BadRequest"];
const MESSAGE_LENGTH_MAX = 160;

/**
 * Converts an SDK error into a safe and readable one. `permission` is the IAM action that the request needs, such as
 * s3:PutObject. `secrets` are redacted from the server's message.
 */
export function explained(error: SdkError, permission: string, secrets: ReadonlySet<string>): Error {
  if (error instanceof BucketError) return error;
  const status = error.$metadata?.httpStatusCode;
  if (status === undefined) return new BucketError(redacted(error.message, secrets));
  if (status < 300) return new BucketError(`the server answers ${status}, but not as S3 does`);
  const code = codeOf(error);
  const cause = causeOf(error, permission, secrets);
  // The SDK reports status 503 for a 200 response that contains an error or lacks its result.
  const isInside = status === 503 && (error.$response?.reason ?? "OK") === "OK";
  const shownStatus = isInside ? "200 with an error" : status;
  const answer = `the server answers ${shownStatus}${code === null || secrets.has(code) ? "" : ` ${code}`}`;
  if (code === "InvalidObjectState")
    return new ArchivedError(`${answer}: the object is archived; restore it in S3 first`);
  if (code === "NoSuchKey") return new MissingObjectError(`${answer}: ${cause}`);
  return new BucketError(cause === null ? answer : `${answer}: ${cause}`);
}

function causeOf(error: SdkError, permission: string, secrets: ReadonlySet<string>): string | null {
  const code = codeOf(error) ?? "";
  if (error.$metadata?.httpStatusCode === 301 || /^(AuthorizationHeaderMalformed|IllegalLocation)/.test(code)) {
    const region = error.Region ?? error.$response?.headers?.["x-amz-bucket-region"] ?? "";
    return `set AWS_REGION to ${/^[\w-]{1,32}$/.test(region) ? region : "the bucket's region"}`;
  }
  if (Object.hasOwn(CAUSES, code)) return CAUSES[code]!;
  if (/virtual.?host|path.?style/i.test(error.message)) return VIRTUAL;
  if (code === "AccessDenied") return `the request needs ${/\bkms:\w+/.exec(error.message)?.[0] ?? permission}`;
  return VAGUE.includes(code) ? redacted(error.message, secrets) : null;
}

function codeOf({ Code }: SdkError): string | null {
  return typeof Code === "string" && /^[\w.:]{1,64}$/.test(Code) ? Code : null;
}

/**
 * Returns the message as one line of printable ASCII. Redacts the secrets, and any word long enough to be part of a
 * signature or token.
 */
export function redacted(message: string, secrets: ReadonlySet<string>): string {
  let text = message;
  for (const secret of [...secrets].sort((a, b) => b.length - a.length)) {
    text = text.replaceAll(secret, "***").replaceAll(encodeURIComponent(secret), "***");
  }
  return text
    .replace(/[\w+/=%]{20,}/g, "***")
    .replace(/[^ -~]+/g, " ")
    .slice(0, MESSAGE_LENGTH_MAX);
}

/**
 * Converts a connection error for `origin`. The result keeps the `code`, which the SDK uses to decide whether to retry.
 */
export function connectionFailure(origin: string, error: NodeJS.ErrnoException): Error {
  // Drop Node's own advice after the semicolon, which refers to Node's command-line flags.
  const cause = error.message.split(";")[0] || error.code;
  const advice = /SELF_SIGNED|UNABLE_TO/.test(error.code ?? "") ? "; AWS_CA_BUNDLE names the CA to trust" : "";
  return Object.assign(new BucketError(`${origin}: ${cause}${advice}`), { code: error.code });
}

/** Maps the error texts of the credential providers to our own messages. The first matching pattern wins. */
const CHAIN_FAILURES: readonly (readonly [RegExp, string])[] = [
  [/-> Command failed/, "the command failed; run it by hand to see why"],
  [/credential_process (returned|did not return)/, "the command printed no valid credentials as JSON"],
  [
    /aws (sso )?login|[Tt]oken is expired|reauthenticate/,
    "the session is missing or has expired; log in again with the AWS CLI",
  ],
  [/multi-factor/, "the role needs an MFA code"],
  [/Detected a cycle/, "source_profile goes in a circle"],
  [/URL not accepted/, "its URL has to be HTTPS or a loopback address"],
  [/responded with status: (\d{3})/, "it answers $1"],
  [/\b(E(?:CONN|HOST|NET|NOTFOUND|AI_)[A-Z]*)\b/, "$1"],
  [/TimeoutError/, "no answer in time"],
  [/Error response received from instance metadata/, "the instance has no role, or refuses the request"],
  [/not of the required format|Invalid response|JSON/, "the answer holds no credentials"],
];

/**
 * Explains why the chain found no credentials. `log` holds the providers' log lines, which are never copied into the
 * result.
 */
export function credentialsFailure(error: SdkError, log: readonly string[]): string {
  if (error instanceof BucketError) return error.message;
  const status = error.$metadata?.httpStatusCode;
  if (status !== undefined) return `it answers ${status} ${codeOf(error) ?? ""}`.trim();
  const text = [...log, error.message].join("\n");
  for (const [pattern, words] of CHAIN_FAILURES) {
    const found = pattern.exec(text);
    if (found !== null) return words.replace("$1", found[1] ?? "");
  }
  return "a setting is missing or wrong";
}
