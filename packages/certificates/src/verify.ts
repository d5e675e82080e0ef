/**
 * Verifies a certificate chain by the rules of Go's crypto/x509, which etcd's members and clients follow. OpenSSL's
 * verification differs (keyUsage of a leaf, any purpose, several CAs with one name, weak algorithms), cannot be
 * configured to agree, and reports only the last problem. OpenSSL is used only to check signatures.
 *
 *   leaf ── in the CA file itself? ── yes ─▶ trusted
 *     │ no: find its issuer
 *     ├── a CA in the CA file ─▶ a chain
 *     └── a presented intermediate ── find its issuer ...
 *
 * In a valid chain, every certificate is within its validity period and has no unhandled critical extension, every
 * certificate above the leaf is a CA that may sign, and the chain as a whole satisfies purposes, name constraints and
 * policies. One valid chain is enough.
 */
import type { KeyObject } from "node:crypto";
import type { CaPool } from "./ca-pool.ts";
import type { Certificate } from "./certificate.ts";
import { ANY_POLICY, Purpose } from "./extensions.ts";
import { forbiddenName } from "./name-constraints.ts";

export interface VerifyOptions {
  readonly authorities: CaPool;
  readonly purpose: "client" | "server";
  readonly wallMs: number;
}

export type Verdict =
  /** The certificates from the leaf to the trusted CA. */
  { readonly chain: readonly Certificate[] } | { readonly refusal: Refusal };

/** Why a certificate is not accepted. */
export interface Refusal {
  /** Go's error message. */
  readonly text: string;
  /** Node's error code for the same problem, which programs match on. */
  readonly code: RefusalCode;
}

export type RefusalCode =
  | "CERT_HAS_EXPIRED"
  | "CERT_NOT_YET_VALID"
  /** No trusted CA signed the certificate. */
  | "UNABLE_TO_VERIFY_LEAF_SIGNATURE"
  /** The certificate is for another host. */
  | "ERR_TLS_CERT_ALTNAME_INVALID"
  | "CERT_REJECTED";

/**
 * The maximum number of signature checks per verification, as in Go. Without a limit, a peer could send many
 * certificates with the same name, and force a check of every possible chain through them.
 */
const SIGNATURE_CHECKS_MAX = 100;
const MIN_RSA_BITS = 1024;
const RSA_BITS_MAX = 8192;
/** The largest accepted RSA public exponent. With a larger exponent, each signature check would take milliseconds. */
const RSA_EXPONENT_MAX = 2n ** 31n - 1n;
const CURVES: ReadonlySet<string | undefined> = new Set(["secp224r1", "prime256v1", "secp384r1", "secp521r1"]);

/** Verifies `leaf`. `intermediates` are the other presented certificates, in any order. */
export function verify(leaf: Certificate, intermediates: readonly Certificate[], options: VerifyOptions): Verdict {
  const refusal = problemOf(leaf, options.wallMs, 0) ?? rejected(keyProblem(leaf.publicKey));
  return refusal === null ? new Search(intermediates, options).from(leaf) : { refusal };
}

class Search {
  readonly #intermediates: readonly Certificate[];
  readonly #options: VerifyOptions;
  #signatureChecks = 0;
  /** The last reason for rejecting a chain whose signatures were valid. */
  #refusal: Refusal | null = null;
  /**
   * Why the signature check failed for the first CA whose name matched the certificate's issuer. Used as a hint in the
   * error message.
   */
  #hint: string | null = null;

  constructor(intermediates: readonly Certificate[], options: VerifyOptions) {
    this.#intermediates = intermediates;
    this.#options = options;
  }

  from(leaf: Certificate): Verdict {
    const { authorities, purpose } = this.#options;
    if (authorities.has(leaf)) {
      const refusal = rejected(chainProblem([leaf], purpose));
      return refusal === null ? { chain: [leaf] } : { refusal };
    }
    const chain = this.#upFrom([leaf]);
    if (chain !== null) return { chain };
    const because = this.#hint === null ? "" : ` (possibly because of ${this.#hint})`;
    const text = `x509: certificate signed by unknown authority${because}`;
    return { refusal: this.#refusal ?? { text, code: "UNABLE_TO_VERIFY_LEAF_SIGNATURE" } };
  }

  /** Returns the first valid chain that begins with these certificates, or null if there is none. */
  #upFrom(chain: readonly Certificate[]): readonly Certificate[] | null {
    const { authorities, purpose } = this.#options;
    const child = chain.at(-1)!;
    for (const authority of authorities.named(child.issuer)) {
      if (!this.#isSigner(authority, child, chain)) continue;
      const whole = [...chain, authority];
      const refusal = rejected(chainProblem(whole, purpose));
      if (refusal === null) return whole;
      this.#refusal = refusal;
    }
    for (const presented of this.#intermediates) {
      if (presented.subject !== child.issuer || !this.#isSigner(presented, child, chain)) continue;
      if (presented.basicConstraints?.isCa !== true) {
        this.#refusal = rejected("x509: certificate is not authorized to sign other certificates");
        continue;
      }
      const whole = this.#upFrom([...chain, presented]);
      if (whole !== null) return whole;
    }
    return null;
  }

  #isSigner(candidate: Certificate, child: Certificate, chain: readonly Certificate[]): boolean {
    if (++this.#signatureChecks > SIGNATURE_CHECKS_MAX) {
      this.#refusal = rejected("x509: signature check attempts limit reached while verifying certificate chain");
      return false;
    }
    if (chain.some((each) => isSame(each, candidate))) return false;
    const unsigned = signatureProblem(child, candidate);
    if (unsigned !== null) {
      const name = JSON.stringify(candidate.x509.subject.replaceAll("\n", ","));
      this.#hint ??= `${JSON.stringify(unsigned)} while trying to verify candidate authority certificate ${name}`;
      return false;
    }
    const problem = problemOf(candidate, this.#options.wallMs, chain.length - 1);
    this.#refusal = problem ?? this.#refusal;
    return problem === null;
  }
}

/** Checks a single certificate. `below` is the number of intermediate CAs between it and the leaf. */
function problemOf(certificate: Certificate, wallMs: number, below: number): Refusal | null {
  const { hasUnhandledCritical, notBeforeMs, notAfterMs, basicConstraints } = certificate;
  if (hasUnhandledCritical) return rejected("x509: unhandled critical extension");
  // An unparsable date is NaN, which fails these comparisons, so the certificate is rejected.
  if (!(wallMs >= notBeforeMs)) {
    return { text: expiryText(wallMs, "before", notBeforeMs), code: "CERT_NOT_YET_VALID" };
  }
  if (!(wallMs <= notAfterMs)) {
    return { text: expiryText(wallMs, "after", notAfterMs), code: "CERT_HAS_EXPIRED" };
  }
  const pathLength = basicConstraints?.pathLength ?? null;
  const isTooLong = pathLength !== null && below > pathLength;
  return rejected(isTooLong ? "x509: too many intermediates for path length constraint" : null);
}

function rejected(text: string): Refusal;
function rejected(text: string | null): Refusal | null;
function rejected(text: string | null): Refusal | null {
  return text === null ? null : { text, code: "CERT_REJECTED" };
}

function expiryText(wallMs: number, relation: "before" | "after", limitMs: number): string {
  // biome-ignore lint/style/noRestrictedGlobals: it writes times that are given, and asks for none.
  const text = (ms: number): string => (Number.isNaN(ms) ? "a date that cannot be read" : new Date(ms).toISOString());
  return `x509: certificate has expired or is not yet valid: current time ${text(wallMs)} is ${relation} ${text(limitMs)}`;
}

/** Returns why `parent` is not a valid signer of `child`, or null if it is. */
function signatureProblem(child: Certificate, parent: Certificate): string | null {
  // Certificates before version 3 have no basicConstraints to mark them as CAs.
  const isCa = parent.basicConstraints === null ? parent.version !== 3 : parent.basicConstraints.isCa;
  if (!isCa || !parent.maySign) {
    return "x509: invalid signature: parent certificate cannot sign this kind of certificate";
  }
  return (
    child.signatureWeakness ??
    keyProblem(parent.publicKey) ??
    (isSignedBy(child, parent) ? null : "x509: invalid signature: verification failure")
  );
}

function isSignedBy(child: Certificate, { publicKey }: Certificate): boolean {
  return publicKey !== null && child.x509.verify(publicKey);
}

/** Returns why Go rejects all signatures by this key, even in a handshake, or null if the key is acceptable. */
function keyProblem(key: KeyObject | null): string | null {
  const { asymmetricKeyType, asymmetricKeyDetails } = key ?? {};
  if (asymmetricKeyType === "ed25519") return null;
  if (asymmetricKeyType === "ec") {
    return CURVES.has(asymmetricKeyDetails?.namedCurve) ? null : "x509: unsupported elliptic curve";
  }
  if (asymmetricKeyType !== "rsa") return "x509: cannot verify signature: algorithm unimplemented";
  const bits = asymmetricKeyDetails?.modulusLength ?? 0;
  if (bits < MIN_RSA_BITS) return `crypto/rsa: ${bits}-bit keys are insecure`;
  if ((asymmetricKeyDetails?.publicExponent ?? 0n) > RSA_EXPONENT_MAX) return "x509: RSA public exponent is too large";
  return bits > RSA_BITS_MAX ? `tls: certificate contains RSA key larger than ${RSA_BITS_MAX} bits` : null;
}

/**
 * Checks a whole chain's purposes, name constraints and policies. Returns the problem, or null if the chain is valid.
 */
function chainProblem(chain: readonly Certificate[], purpose: "client" | "server"): string | null {
  const wanted = purpose === "client" ? Purpose.Client : Purpose.Server;
  for (const { purposes } of chain) {
    if (purposes.length > 0 && !purposes.includes(wanted) && !purposes.includes(Purpose.Any)) {
      return "x509: certificate specifies an incompatible key usage";
    }
  }
  for (const [i, { names }] of chain.entries()) {
    if (names === null) continue;
    for (const { constraints } of chain.slice(i + 1)) {
      const forbidden = constraints === null ? null : forbiddenName(constraints, names);
      if (forbidden !== null) {
        return `x509: a root or intermediate certificate is not authorized to sign for this name: ${forbidden}`;
      }
    }
  }
  return isWithinPolicies(chain) ? null : "x509: no valid chains built: 1 candidate chains with invalid policies";
}

/**
 * True if the certificates below the root have a policy in common, or if none of them requires a common policy. Policy
 * mappings are ignored.
 */
function isWithinPolicies(chain: readonly Certificate[]): boolean {
  const below = chain.slice(0, -1);
  if (!below.some((each, i) => (each.policyDemandedFrom ?? Number.POSITIVE_INFINITY) <= i)) return true;
  const isAnyAllowed = !below.some((each) => each.forbidsAnyPolicy);
  const has = ({ policies }: Certificate, policy: string): boolean =>
    policies.includes(policy) || (isAnyAllowed && policies.includes(ANY_POLICY));
  return below.flatMap((each) => each.policies).some((policy) => below.every((each) => has(each, policy)));
}

/**
 * True if both certificates are the same CA, possibly with different signatures. A chain with both would be a cycle.
 */
function isSame(one: Certificate, other: Certificate): boolean {
  if (one.subject !== other.subject || one.publicKey === null || other.publicKey === null) return false;
  return one.publicKey.equals(other.publicKey);
}
