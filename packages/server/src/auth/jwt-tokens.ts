/**
 * Issues and verifies JSON Web Tokens that contain the user, the auth revision at login, and the expiry time. They need
 * no stored state, so they survive restarts, and any server with the same keys accepts them, including etcd.
 *
 *   header  {"alg":"RS256","typ":"JWT"}
 *   claims  {"exp":1700000300,"revision":5,"username":"alice"}
 *
 * Only the configured algorithm is accepted, whatever a token's header specifies.
 *
 *   resolve ─▶ cached? ── yes ─▶ its identity, immediately
 *                │ no
 *                ▼
 *              queue (bounded, deduplicated, fair across connections) ─▶ jose, two at a time ─▶ cached until expiry, or invalid
 *
 * jose runs in libuv's pool of four threads, which the WAL also uses. At most two threads verify tokens, so that a
 * flood of forged tokens cannot occupy the pool.
 *
 * etcd's counterpart is server/auth/jwt.go.
 */

import { createPrivateKey, createPublicKey, createSecretKey, type KeyObject } from "node:crypto";
import { readFileSync } from "node:fs";
import type { Identity, Login, Resolved, Tokens } from "@quorate/auth";
import type { JwtConfig, SignMethod } from "@quorate/host/config/auth-token";
import { textOf } from "@quorate/host/config/config-file";
import { BoundedCache } from "@quorate/host/system/bounded-cache";
import { FairQueue } from "@quorate/member";
import type { Clock, Log } from "@quorate/platform";

type Jose = typeof import("jose");

interface JwtTokensDeps {
  readonly clock: Pick<Clock, "wallMs">;
  readonly log: Log;
}

/** The maximum number of cached verified tokens, at about 1 KiB each. */
const CACHE_SIZE_MAX = 4096;
/**
 * The limits on the number of tokens queued for verification, and on the number of calls that wait for those tokens.
 */
const WAITING_TOKENS_MAX = 1024;
const WAITING_CALLS_MAX = 16_384;
const VERIFYING_MAX = 2;
const TOKEN_LENGTH_MAX = 16_384;

/** A token that awaits verification, and the connection that first presented it. */
interface Unverified {
  readonly token: string;
  readonly source: unknown;
}

type Done = (identity: Resolved) => void;

interface Verified {
  readonly identity: Identity;
  /** The Unix time in milliseconds at which the token expires, or Infinity if it never does. */
  readonly expiresAtMs: number;
}

export class JwtTokens implements Tokens {
  readonly #jose: Jose;
  readonly #keys: JwtKeys;
  readonly #config: JwtConfig;
  readonly #deps: JwtTokensDeps;
  /** The cache of verified tokens, oldest first. */
  readonly #verified = new BoundedCache<Verified>(CACHE_SIZE_MAX);
  /** For each token that is queued for verification or being verified, the calls that wait for the result. */
  readonly #waiting = new Map<string, Done[]>();
  readonly #queue = new FairQueue<Unverified>({ max: WAITING_TOKENS_MAX, sourceOf: ({ source }) => source });
  #waitingCalls = 0;
  #verifying = 0;

  /** Reads the keys. Rejects with JwtKeyError. */
  static async open(config: JwtConfig, deps: JwtTokensDeps): Promise<JwtTokens> {
    if (config.unknownOptions.length > 0) deps.log.warn("unknown JWT options", { keys: config.unknownOptions });
    const keys = readJwtKeys(config);
    // Imported lazily, so that members without JWT save the memory.
    return new JwtTokens(await import("jose"), keys, config, deps);
  }

  private constructor(jose: Jose, keys: JwtKeys, config: JwtConfig, deps: JwtTokensDeps) {
    this.#jose = jose;
    this.#keys = keys;
    this.#config = config;
    this.#deps = deps;
  }

  nonce(): string {
    return "";
  }

  loggedIn(): void {}

  issue(login: Login, done: (token: string | null) => void): void {
    const { signing } = this.#keys;
    if (signing === null) {
      done(null);
      return;
    }
    const exp = Math.floor((this.#deps.clock.wallMs() + this.#config.ttlMs) / 1000);
    new this.#jose.SignJWT({ exp, revision: login.revision, username: login.user })
      .setProtectedHeader({ alg: this.#config.signMethod, typ: "JWT" })
      .sign(signing)
      .then(
        (token) => {
          const identity = { user: login.user, revision: login.revision };
          this.#verified.add(token, { identity, expiresAtMs: exp * 1000 });
          done(token);
        },
        (error: unknown) => {
          this.#deps.log.error("failed to sign a JWT token", {
            "user-name": login.user,
            revision: login.revision,
            error,
          });
          done(null);
        },
      );
  }

  /**
   * Returns the identity of a cached, unexpired token. Runs for every call, and costs one lookup and one clock reading.
   */
  known(token: string): Identity | undefined {
    const verified = this.#verified.get(token);
    if (verified === undefined || this.#deps.clock.wallMs() >= verified.expiresAtMs) return undefined;
    return verified.identity;
  }

  resolve(token: string, done: Done, source?: unknown): void {
    const identity = this.known(token);
    if (identity !== undefined) {
      done(identity);
      return;
    }
    if (token.length > TOKEN_LENGTH_MAX) {
      done(null);
      return;
    }
    const same = this.#waiting.get(token);
    if (same !== undefined) {
      const isFull = this.#waitingCalls >= WAITING_CALLS_MAX;
      // Reject the call if the overall limit of waiting calls is reached and this token already has its share of them.
      // A token's share is that limit divided by the number of waiting tokens.
      if (isFull && same.length >= WAITING_CALLS_MAX / this.#waiting.size) return done("busy");
      this.#waitingCalls++;
      same.push(done);
      return;
    }
    this.#waitingCalls++;
    this.#waiting.set(token, [done]);
    const displaced = this.#queue.add(null, { token, source });
    if (displaced !== null) this.#notify(displaced.token, "busy");
    this.#verifyNext();
  }

  applied(): void {}

  /**
   * Does nothing when a user is dropped, because a JWT cannot be revoked. The auth revision in the user's tokens is now
   * older than the auth store's revision, so the tokens no longer grant access to keys.
   */
  dropUser(): void {}

  dropAll(): void {}

  expire(): void {
    const nowMs = this.#deps.clock.wallMs();
    for (const [token, { expiresAtMs }] of this.#verified) if (nowMs >= expiresAtMs) this.#verified.delete(token);
  }

  #verifyNext(): void {
    while (this.#verifying < VERIFYING_MAX) {
      const next = this.#queue.next();
      if (next === undefined) return;
      const { token } = next;
      this.#verifying++;
      this.#verify(token).then((verified) => {
        this.#verifying--;
        if (verified !== null) this.#verified.add(token, verified);
        this.#notify(token, verified?.identity ?? null);
        this.#verifyNext();
      });
    }
  }

  /** Verifies a token, and resolves with null if it is invalid. Never rejects. */
  async #verify(token: string): Promise<Verified | null> {
    try {
      const { payload } = await this.#jose.jwtVerify(token, this.#keys.verifying, {
        algorithms: [this.#config.signMethod],
        currentDate: new Date(this.#deps.clock.wallMs()),
      });
      return verifiedOf(payload);
    } catch (error) {
      // Only the message is logged: the error's other fields hold the token's claims.
      const { message } = error as Error;
      this.#deps.log.debug("failed to parse a JWT token", { error: message });
      return null;
    }
  }

  #notify(token: string, identity: Resolved): void {
    const waiting = this.#waiting.get(token)!;
    this.#waiting.delete(token);
    this.#waitingCalls -= waiting.length;
    for (const done of waiting) done(identity);
  }
}

/**
 * Returns the identity in a token's claims. Returns null if the user or revision is missing or malformed, because a bad
 * token must not crash the member.
 */
function verifiedOf(claims: { readonly [name: string]: unknown }): Verified | null {
  const { username, revision, exp } = claims;
  if (typeof username !== "string" || typeof revision !== "number" || !(revision >= 0)) return null;
  // A revision above 2^53 is not exact, and could not be written to a Raft entry.
  if (!Number.isSafeInteger(Math.floor(revision))) return null;
  return {
    identity: { user: username, revision: Math.floor(revision) },
    expiresAtMs: typeof exp === "number" ? exp * 1000 : Number.POSITIVE_INFINITY,
  };
}

interface JwtKeys {
  /** The signing key, or null if tokens can be verified but not issued. */
  readonly signing: KeyObject | null;
  readonly verifying: KeyObject;
}

/**
 * Thrown if the configured JWT keys are unusable. The message is etcd's where etcd has one, and never contains key
 * material.
 */
export class JwtKeyError extends Error {
  readonly kind = "JwtKey";
}

interface KeyType {
  /** The key type's name in error messages. */
  readonly name: "RSA" | "ECDSA" | "Ed25519";
  /** The key type's name in node:crypto. */
  readonly type: "rsa" | "ec" | "ed25519";
  /** The curve that an ECDSA method requires. */
  readonly curve?: string;
}

/** Shorter RSA keys are insecure, and jose rejects them. */
const RSA_BITS_MIN = 2048;
const CURVES: Partial<Record<SignMethod, string>> = { ES256: "prime256v1", ES384: "secp384r1", ES512: "secp521r1" };

/**
 * Reads and validates the keys of --auth-token=jwt at startup, so that a wrong key fails the start instead of every
 * login. For the HS* methods, the secret is the entire private key file, including a trailing newline.
 *
 * Throws {@link JwtKeyError}.
 */
function readJwtKeys({ signMethod, publicKeyFile, privateKeyFile }: JwtConfig): JwtKeys {
  const privateBytes = privateKeyFile === null ? null : readKeyFile(privateKeyFile);
  const publicBytes = publicKeyFile === null ? null : readKeyFile(publicKeyFile);
  const type = keyTypeOf(signMethod);
  if (type === null) {
    if (privateBytes === null || privateBytes.length === 0) throw new JwtKeyError("auth: missing key data");
    const secret = createSecretKey(privateBytes);
    return { signing: secret, verifying: secret };
  }
  const signing = privateBytes === null || privateBytes.length === 0 ? null : keyIn(privateBytes, "private", type);
  const given = publicBytes === null || publicBytes.length === 0 ? null : keyIn(publicBytes, "public", type);
  if (signing === null) {
    if (given === null) throw new JwtKeyError("auth: missing key data");
    return { signing, verifying: given };
  }
  const verifying = createPublicKey(signing);
  if (given !== null && !given.equals(verifying)) {
    throw new JwtKeyError("auth: public and private keys don't match");
  }
  return { signing, verifying };
}

function readKeyFile(path: string): Buffer {
  try {
    return readFileSync(path);
  } catch (error) {
    throw new JwtKeyError(`auth: invalid auth options (${(error as Error).message})`, { cause: error });
  }
}

/** Returns the key type that a method requires, or null if it uses a shared secret. */
function keyTypeOf(method: SignMethod): KeyType | null {
  if (method.startsWith("HS")) return null;
  if (method === "EdDSA") return { name: "Ed25519", type: "ed25519" };
  const curve = CURVES[method];
  return curve === undefined ? { name: "RSA", type: "rsa" } : { name: "ECDSA", type: "ec", curve };
}

/** Parses and validates a PEM key. A public key may also be extracted from a certificate. */
function keyIn(bytes: Buffer, kind: "private" | "public", { name, type, curve }: KeyType): KeyObject {
  const pem = textOf(bytes);
  const problem = `key is not a valid ${name} ${kind} key`;
  // Node would derive the public key from a private one, but a private key in the public key file is a mistake.
  if (kind === "public" && pem.includes("PRIVATE KEY-----")) throw new JwtKeyError(problem);
  if (!pem.includes("-----BEGIN ")) throw new JwtKeyError("invalid key: Key must be a PEM encoded PKCS1 or PKCS8 key");
  let key: KeyObject;
  try {
    key = kind === "private" ? createPrivateKey(pem) : createPublicKey(pem);
  } catch (error) {
    throw new JwtKeyError(problem, { cause: error });
  }
  if (key.asymmetricKeyType !== type) throw new JwtKeyError(problem);
  const { modulusLength, namedCurve } = key.asymmetricKeyDetails ?? {};
  if (curve !== undefined && namedCurve !== curve) {
    throw new JwtKeyError(`${problem} for this sign-method (curve ${namedCurve}, not ${curve})`);
  }
  if (type === "rsa" && (modulusLength ?? 0) < RSA_BITS_MIN) {
    throw new JwtKeyError(`${problem} (${modulusLength} bits; at least ${RSA_BITS_MIN} are needed)`);
  }
  return key;
}
