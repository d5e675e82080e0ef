/**
 * Parses --auth-token: `simple`, an empty text, or `jwt,sign-method=RS256,pub-key=FILE,priv-key=FILE,ttl=10m`. The key files
 * are read later, when the member starts (server/src/auth/jwt-tokens.ts).
 */
import { parseDurationMs } from "@quorate/platform";

/** The JWS algorithms that `sign-method` accepts. `none` is rejected, as in etcd. */
export const SIGN_METHODS = [
  "RS256",
  "RS384",
  "RS512",
  "PS256",
  "PS384",
  "PS512",
  "ES256",
  "ES384",
  "ES512",
  "HS256",
  "HS384",
  "HS512",
  "EdDSA",
] as const;
export type SignMethod = (typeof SIGN_METHODS)[number];

export type AuthTokenConfig =
  /** No tokens are issued, so every login fails. */
  | { readonly kind: "none" }
  /** A simple token expires when it has been unused for `ttlMs`. */
  | { readonly kind: "simple"; readonly ttlMs: number }
  | JwtConfig;

export interface JwtConfig {
  readonly kind: "jwt";
  readonly signMethod: SignMethod;
  readonly publicKeyFile: string | null;
  /** With the HS* methods, this file contains the shared secret. */
  readonly privateKeyFile: string | null;
  /** The lifetime of a token, from issue to expiry. */
  readonly ttlMs: number;
  /** Names of unknown options, which are ignored with a warning. */
  readonly unknownOptions: readonly string[];
}

/** etcd's default token lifetimes. */
const JWT_TTL_DEFAULT_MS = 300_000;
const SIMPLE_TTL_DEFAULT_MS = 300_000;

/**
 * Parses the value of --auth-token. `simpleTtlSeconds` is --auth-token-ttl, where 0 selects the default.
 *
 * @throws Error with etcd's message, followed by the specific problem.
 */
export function parseAuthToken(text: string, simpleTtlSeconds: number): AuthTokenConfig {
  const [kind, ...pairs] = text.split(",");
  const options = new Map<string, string>();
  for (const pair of pairs) {
    const parts = pair.split("=");
    if (parts.length !== 2) reject(`${JSON.stringify(pair)} is not name=value`);
    const [name, value] = parts as [string, string];
    if (options.has(name)) reject(`${name} is given twice`);
    options.set(name, value);
  }
  switch (kind) {
    case "":
      return { kind: "none" };
    case "simple":
      return { kind: "simple", ttlMs: simpleTtlSeconds === 0 ? SIMPLE_TTL_DEFAULT_MS : simpleTtlSeconds * 1000 };
    case "jwt":
      return jwtOf(options);
    default:
      return reject(`unknown token type ${JSON.stringify(kind)}`);
  }
}

function jwtOf(options: ReadonlyMap<string, string>): JwtConfig {
  const ttl = options.get("ttl") ?? "";
  const ttlMs = ttl === "" ? JWT_TTL_DEFAULT_MS : parseDurationMs(ttl);
  if (ttlMs === null) return reject(`invalid duration ${JSON.stringify(ttl)}`);
  const name = options.get("sign-method") ?? "";
  const signMethod = SIGN_METHODS.find((each) => each === name);
  if (signMethod === undefined) return reject(`auth: invalid auth signature method ${JSON.stringify(name)}`);
  const known = ["sign-method", "pub-key", "priv-key", "ttl"];
  return {
    kind: "jwt",
    signMethod,
    publicKeyFile: options.get("pub-key") || null,
    privateKeyFile: options.get("priv-key") || null,
    ttlMs,
    unknownOptions: [...options.keys()].filter((each) => !known.includes(each)),
  };
}

function reject(reason: string): never {
  throw new Error(`auth: invalid auth options (${reason})`);
}

/**
 * Returns the etcd error for a login when no token can be issued, because the member can only verify JWTs or has tokens
 * disabled.
 */
export function refusalToIssue(authToken: AuthTokenConfig): "VerifyOnly" | "AuthFailed" {
  return authToken.kind === "jwt" ? "VerifyOnly" : "AuthFailed";
}
