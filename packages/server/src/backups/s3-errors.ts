/**
 * Turns the SDK's errors into messages for logs and `cluster status`. Their own messages are not passed on: servers quote the key's id,
 * the signature and the token, and parsers and failed commands quote whatever they were given.
 */

/** An error whose message was written here, and holds no credentials. */
export class BucketError extends Error {}

export class CredentialsError extends BucketError {}

/** The server has neither taken nor sent a byte for too long. */
export class StalledError extends BucketError {}

/** The object is in a storage class such as Glacier, and has to be restored before it can be read. */
export class ArchivedError extends BucketError {}

/** What the SDK adds to the error for a response. */
export interface SdkError extends NodeJS.ErrnoException {
  readonly Code?: string;
  readonly Region?: string;
  readonly $metadata?: { readonly httpStatusCode?: number };
  readonly $response?: { readonly reason?: string; readonly headers?: Readonly<Record<string, string>> };
}

const VIRTUAL = "the server wants the bucket in the host name: set AWS_S3_ADDRESSING_STYLE=virtual";
const EXPIRED = "the session token has expired";
const BAD_TOKEN = "the session token does not belong to the key";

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
  SecondLevelDomainForbidden: VIRTUAL,
  PathStyleDomainForbidden: VIRTUAL,
  VirtualHostDomainRequired: VIRTUAL,
  InvalidPathAccess: VIRTUAL,
};

/** Codes that say little by themselves, so the server's message is shown, without anything that may be a credential. */
const VAGUE = ["InvalidRequest", "InvalidArgument", "NotImplemented", "BadRequest"];
const MESSAGE_LENGTH_MAX = 160;

/** `permission`: the one that the request needs, such as s3:PutObject. `secrets` are removed from what the server says. */
export function explained(error: SdkError, permission: string, secrets: ReadonlySet<string>): Error {
  if (error instanceof BucketError) return error;
  const status = error.$metadata?.httpStatusCode;
  if (status === undefined) return new BucketError(redacted(error.message, secrets));
  if (status < 300) return new BucketError(`the server answers ${status}, but not as S3 does`);
  const code = codeOf(error);
  const cause = causeOf(error, permission, secrets);
  // The SDK reports an error inside a 200, and a 200 that lacks its result, as a 503.
  const isInside = status === 503 && (error.$response?.reason ?? "OK") === "OK";
  const shownStatus = isInside ? "200 with an error" : status;
  const answer = `the server answers ${shownStatus}${code === null || secrets.has(code) ? "" : ` ${code}`}`;
  if (code === "InvalidObjectState")
    return new ArchivedError(`${answer}: the object is archived; restore it in S3 first`);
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
  return typeof Code === "string" && /^[\w.]{1,64}$/.test(Code) ? Code : null;
}

/** One line of printable ASCII, without the secrets and without words that are long enough to be part of a signature or a token. */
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

/** For an error of the connection to `origin`. The result keeps the `code`, by which the SDK decides whether to try again. */
export function connectionFailure(origin: string, error: NodeJS.ErrnoException): Error {
  // Node's own advice, behind a semicolon, is about flags of its command line.
  const cause = error.message.split(";")[0] || error.code;
  const advice = /SELF_SIGNED|UNABLE_TO/.test(error.code ?? "") ? "; AWS_CA_BUNDLE names the CA to trust" : "";
  return Object.assign(new BucketError(`${origin}: ${cause}${advice}`), { code: error.code });
}

/** What the providers of the credential chain say when they fail, and how it is told. The first that fits counts. */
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

/** Says why the chain has found no credentials. `log` is what its providers have logged; none of that text is in the result. */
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
