/**
 * A client file has all that a program needs to reach a cluster. `quorate cluster client` writes it; `connect` and all commands read it
 * here.
 *
 *   # remarks
 *   endpoints: https://10.0.0.1:2379,https://10.0.0.2:2379
 *   -----BEGIN PRIVATE KEY-----     the client's key
 *   -----BEGIN CERTIFICATE-----     its certificate: the one that fits the key
 *   -----BEGIN CERTIFICATE-----     the others: authorities that vouch for the members
 *
 * It is PEM, which allows text between its blocks (RFC 7468), so other programs take the same file as their certificate and their key.
 * The authority comes last, so a file that is cut off anywhere is refused.
 */
import type { KeyObject, X509Certificate } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { pemText } from "@quorate/certificates";
import { readEndpoints } from "../cluster/endpoints.ts";
import { realWallMs } from "./real-timers.ts";
import type { TlsOptions } from "./tls.ts";

/** Names the client file if no option or flag does. */
export const CLIENT_FILE_VARIABLE = "QUORATE_CLIENT_FILE";

/** What that variable says; an empty one counts as not set. */
export function clientFileIn(environment: NodeJS.ProcessEnv = process.env): string | undefined {
  return environment[CLIENT_FILE_VARIABLE] || undefined;
}

export interface ClientFile {
  /** URLs; at least one. */
  readonly endpoints: readonly string[];
  readonly key: KeyObject;
  readonly certificate: X509Certificate;
  /** At least one. */
  readonly authorities: readonly X509Certificate[];
}

/** The message is one sentence that names the file, and has nothing of its key. */
export class UnusableClientFile extends TypeError {
  readonly kind = "UnusableClientFile";
}

export function encodeClientFile(file: ClientFile): string {
  const { key, cert, ca } = pemsOf(file);
  const remarks = `# A client file of Quorate, good until ${dayOf(file)}. Whoever has it can use the cluster: keep it secret.`;
  return `${remarks}\nendpoints: ${file.endpoints.join()}\n${key}${cert}${ca}`;
}

const ENDPOINTS = /^endpoints\s*[:=](.*)$/gim;
const BEGIN = /-----BEGIN /g;
const BLOCK = /-----BEGIN ([A-Z0-9 ]+)-----([^-]*)-----END \1-----/g;

/** Whether it is meant to be a client file, and not a certificate alone. */
export function hasEndpoints(contents: string | Uint8Array): boolean {
  return textOf(contents).match(ENDPOINTS) !== null;
}

/** Throws an Error that says what is wrong with "it". */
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
    throw new Error("it is cut off or damaged: a BEGIN lacks its END");
  const read = <T>(label: string, as: (pem: string) => T): T[] =>
    blocks
      .filter(([, name]) => name!.endsWith(label))
      .map(([, name, body]) => {
        try {
          // Mail and editors break and indent lines in their own ways.
          const lines = body!.replace(/\s/g, "").replace(/.{1,64}/g, "$&\n");
          if (!name!.includes("ENCRYPTED")) return as(`-----BEGIN ${name}-----\n${lines}-----END ${name}-----\n`);
        } catch (error) {
          throw new Error(`a ${label.toLowerCase()} in it is damaged`, { cause: error });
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
  if (authorities.length === 0) throw new Error("it is cut off: the authority's certificate is missing");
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

/** Longer than people's paths, and shorter than any client file. */
const PATH_SHOWN_MAX = 500;

/** A client file that somebody has named, which may be renewed while the program runs. */
export class ClientFileSource {
  /** Null: the contents were given. */
  readonly path: string | null;
  #file: ClientFile;

  /** `given`: a path, or the contents. Reads it; throws {@link UnusableClientFile}. */
  constructor(given: string | Uint8Array) {
    this.path = typeof given === "string" && !/-----|\n/.test(given) ? given : null;
    if (given === "") throw new UnusableClientFile("the name of the client file is empty");
    try {
      this.#file = decodeClientFile(this.path === null ? given : readFileSync(this.path));
    } catch (error) {
      const { message, code } = error as NodeJS.ErrnoException;
      // The system's message would repeat what was given, which may be the key in some encoding.
      if (code !== undefined && given.length > PATH_SHOWN_MAX) {
        throw new UnusableClientFile("the client file cannot be used: it is neither a path nor PEM");
      }
      throw new UnusableClientFile(`${this.#name} cannot be used: ${message}`, { cause: error });
    }
  }

  /** As it was last read. */
  get file(): ClientFile {
    return this.#file;
  }

  /**
   * For a new connection: what is `given`, and the rest from the file as it is now. Throws {@link UnusableClientFile} if its certificate is
   * needed and has ended, unless the caller `allowsExpired`.
   */
  tls(given: TlsOptions = {}, allowsExpired = false): TlsOptions {
    try {
      // A pipe can be read only once.
      if (this.path !== null && statSync(this.path).isFile()) this.#file = decodeClientFile(readFileSync(this.path));
    } catch {
      // Somebody is just replacing it, and what it was before may still be good.
    }
    const { ca, cert, key } = pemsOf(this.#file);
    const trusting = { ...given, ca: given.ca ?? ca };
    if (given.cert !== undefined || given.key !== undefined) return trusting;
    if (allowsExpired || Date.parse(this.#file.certificate.validTo) >= realWallMs()) return { ...trusting, cert, key };
    const advice = 'on the machine of a member, "quorate cluster certificates --renew FILE" renews it';
    throw new UnusableClientFile(`${this.#name} has ended on ${dayOf(this.#file)}: ${advice}`);
  }

  get #name(): string {
    return this.path === null ? "the client file" : `the client file ${this.path}`;
  }
}
