/**
 * A client file is a credentials bundle, like a kubeconfig. `quorate cluster client` writes it; `connect` and all
 * commands read it with this module.
 *
 *   # comments
 *   endpoints: https://10.0.0.1:2379,https://10.0.0.2:2379
 *   -----BEGIN PRIVATE KEY-----     the client's key
 *   -----BEGIN CERTIFICATE-----     the client's certificate: the one that matches the key
 *   -----BEGIN CERTIFICATE-----     all other certificates: the CAs of the members
 *
 * PEM allows text between blocks (RFC 7468), so other programs accept the same file as certificate and key. The CA
 * comes last, so a truncated file is rejected.
 */
import type { KeyObject, X509Certificate } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { pemText } from "@quorate/certificates";
import { readEndpoints } from "../cluster/endpoints.ts";
import { realWallMs } from "./real-timers.ts";
import type { TlsOptions } from "./tls.ts";

/**
 * The environment variable with the path of the client file (a bundle of endpoints and certificates). It is used if no
 * option or flag names a file.
 */
export const CLIENT_FILE_VARIABLE = "QUORATE_CLIENT_FILE";

/** Returns the value of QUORATE_CLIENT_FILE. An empty value counts as unset. */
export function clientFileIn(environment: NodeJS.ProcessEnv = process.env): string | undefined {
  return environment[CLIENT_FILE_VARIABLE] || undefined;
}

export interface ClientFile {
  /** The URLs of the cluster's members; at least one. */
  readonly endpoints: readonly string[];
  readonly key: KeyObject;
  readonly certificate: X509Certificate;
  /** CA certificates; at least one. */
  readonly authorities: readonly X509Certificate[];
}

/**
 * Thrown for a client file that cannot be used. The message is one sentence that names the file and never contains key
 * material.
 */
export class UnusableClientFile extends TypeError {
  readonly kind = "UnusableClientFile";
}

export function encodeClientFile(file: ClientFile): string {
  const { key, cert, ca } = pemsOf(file);
  const remarks = `# A client file of Quorate, valid until ${dayOf(file)}. It grants access to the cluster: keep it secret.`;
  return `${remarks}\nendpoints: ${file.endpoints.join()}\n${key}${cert}${ca}`;
}

const ENDPOINTS = /^endpoints\s*[:=](.*)$/gim;
const BEGIN = /-----BEGIN /g;
const BLOCK = /-----BEGIN ([A-Z0-9 ]+)-----([^-]*)-----END \1-----/g;

/** True if the contents have an `endpoints:` line, which distinguishes a client file from a plain certificate. */
export function hasEndpoints(contents: string | Uint8Array): boolean {
  return textOf(contents).match(ENDPOINTS) !== null;
}

/**
 * Parses a client file (a bundle of endpoints and certificates). Throws an Error if the file is invalid. The error
 * message calls the file "it", so the caller must add the file's name.
 */
export function decodeClientFile(contents: string | Uint8Array): ClientFile {
  const { createPrivateKey, X509Certificate } = process.getBuiltinModule("node:crypto");
  const text = textOf(contents);
  if (text.trim() === "") throw new Error("it is empty");
  const lists = [...text.matchAll(ENDPOINTS)].map(([, list]) => list!);
  if (lists.length === 0) {
    throw new Error('it has no line "endpoints: …", so it is not as "quorate cluster client" writes it');
  }
  const blocks = [...text.matchAll(BLOCK)];
  if (blocks.length !== (text.match(BEGIN) ?? []).length)
    throw new Error("it is truncated or corrupt: a BEGIN lacks its END");
  const read = <T>(label: string, as: (pem: string) => T): T[] =>
    blocks
      .filter(([, name]) => name!.endsWith(label))
      .map(([, name, body]) => {
        try {
          // Mail programs and editors may rewrap and indent the lines.
          const lines = body!.replace(/\s/g, "").replace(/.{1,64}/g, "$&\n");
          if (!name!.includes("ENCRYPTED")) return as(`-----BEGIN ${name}-----\n${lines}-----END ${name}-----\n`);
        } catch (error) {
          throw new Error(`a ${label.toLowerCase()} in it is corrupt`, { cause: error });
        }
        throw new Error("its key is encrypted");
      });
  const [key, ...otherKeys] = read("PRIVATE KEY", (pem) => createPrivateKey(pem));
  const certificates = read("CERTIFICATE", (pem) => new X509Certificate(pem));
  if (key === undefined) throw new Error("it has no private key");
  if (otherKeys.length > 0) throw new Error("it has several keys, as if files were joined");
  if (lists.length > 1) throw new Error('it has several lines "endpoints: …", and takes one, with commas');
  const certificate = certificates.find((each) => each.checkPrivateKey(key));
  if (certificate === undefined) throw new Error("it has no certificate that fits its key");
  const authorities = certificates.filter((each) => each !== certificate);
  if (authorities.length === 0) throw new Error("it is truncated: the CA certificate is missing");
  const endpoints = readEndpoints(lists[0]!.replace(/\s#.*/, "").trim(), "https").map(({ url }) => url);
  return { endpoints, key, certificate, authorities };
}

function textOf(contents: string | Uint8Array): string {
  return pemText(contents).replace(/\r\n?/g, "\n");
}

interface Pems {
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

export function pemsOf({ key, certificate, authorities }: ClientFile): Pems {
  const keyPem = key.export({ type: "pkcs8", format: "pem" }) as string;
  return { ca: authorities.join(""), cert: certificate.toString(), key: keyPem };
}

function dayOf({ certificate }: ClientFile): string {
  return new Date(certificate.validTo).toISOString().slice(0, 10);
}

/**
 * The longest path that an error message quotes. The limit keeps private keys out of error messages when the file's
 * contents are mistaken for a path. Any realistic path is shorter than this, and any client file is longer.
 */
const PATH_SHOWN_MAX = 500;

/**
 * A client file (a bundle of endpoints and certificates) that is reread for each connection. Its certificate can
 * therefore be renewed while the program runs.
 */
export class ClientFileSource {
  /** The path of the client file; null if the contents were given instead of a path. */
  readonly path: string | null;
  #file: ClientFile;

  /** Reads the file; `given` is a path or the contents. Throws {@link UnusableClientFile}. */
  constructor(given: string | Uint8Array) {
    this.path = typeof given === "string" && !/-----|\n/.test(given) ? given : null;
    if (given === "") throw new UnusableClientFile("the name of the client file is empty");
    try {
      this.#file = decodeClientFile(this.path === null ? given : readFileSync(this.path));
    } catch (error) {
      const { message, code } = error as NodeJS.ErrnoException;
      // A very long `given` may be an encoded private key rather than a path. Do not use the system's error message
      // then, because it would quote the key.
      if (code !== undefined && given.length > PATH_SHOWN_MAX) {
        throw new UnusableClientFile("the client file cannot be used: it is neither a path nor PEM");
      }
      throw new UnusableClientFile(`${this.#name} cannot be used: ${message}`, { cause: error });
    }
  }

  /** The contents as last read. */
  get file(): ClientFile {
    return this.#file;
  }

  /**
   * Rereads the file and returns the TLS options for a new connection. Options in `given` override those from the file.
   * Throws {@link UnusableClientFile} if the file's certificate is needed and has expired, unless `allowsExpired` is
   * set.
   */
  tls(given: TlsOptions = {}, allowsExpired = false): TlsOptions {
    try {
      // Reread only regular files, because a pipe can be read only once.
      if (this.path !== null && statSync(this.path).isFile()) this.#file = decodeClientFile(readFileSync(this.path));
    } catch {
      // Keep the previous contents, which may still be valid: the file may be in the middle of being replaced.
    }
    const { ca, cert, key } = pemsOf(this.#file);
    const trusting = { ...given, ca: given.ca ?? ca };
    if (given.cert !== undefined || given.key !== undefined) return trusting;
    if (allowsExpired || Date.parse(this.#file.certificate.validTo) >= realWallMs()) return { ...trusting, cert, key };
    const advice = 'on the machine of a member, "quorate cluster certificates --renew FILE" renews it';
    throw new UnusableClientFile(`${this.#name} expired on ${dayOf(this.#file)}: ${advice}`);
  }

  get #name(): string {
    return this.path === null ? "the client file" : `the client file ${this.path}`;
  }
}
