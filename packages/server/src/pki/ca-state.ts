/**
 * The state that all voters of a cluster with the built-in CA share: the CA's files (ca-files.ts) and the certificate
 * registry. Encrypted backups carry it. A member's own key and certificate are no part of it.
 */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { certificatesIn, pemText } from "@quorate/certificates";
import { Registry } from "@quorate/lifecycle/pki/registry";
import { decodeRegistry } from "@quorate/lifecycle/pki/registry-codec";
import { rotationsOf } from "@quorate/lifecycle/pki/rotation";
import { throwIfBroken } from "@quorate/platform";
import { keyFingerprintOf } from "./ca-certificates.ts";
import { CA_FILES } from "./ca-files.ts";
import { REGISTRY_FILE } from "./registry-file.ts";

export interface CaState {
  /** The contents of the CA's files, by their names in {@link CA_FILES}. */
  readonly files: ReadonlyMap<string, string>;
  /** The fingerprints of the CAs in these files, in hexadecimal. */
  readonly cas: readonly string[];
  readonly registry: Registry;
}

/**
 * What an import does:
 * - "installed": the directory gets the imported CA, and merges the imported registry.
 * - "merged": the directory has the same CA or a later one, and only merges the imported registry.
 * - "other CA": the directory has the key of an unrelated CA, and stays unchanged.
 */
export type ImportOutcome = "installed" | "merged" | "other CA";

/**
 * Validates an exported state, given as file contents by file name. Other names than this release's are ignored. Throws a
 * user-facing Error if a file is missing or malformed.
 */
export function parseCaState(state: Readonly<Record<string, string>>): CaState {
  const read = <T>(name: string, parse: (text: string) => T): T => {
    try {
      if (typeof state[name] !== "string") throw new Error("it is missing");
      return parse(state[name]);
    } catch (error) {
      throwIfBroken(error);
      throw new Error(`the CA's file ${name} cannot be used: ${(error as Error).message}`, { cause: error });
    }
  };
  const names = CA_FILES.filter((name) => name in state || name === "authority.pem" || name === "authority.key");
  const certificates = names.flatMap((name) => (name.endsWith(".pem") ? read(name, caCertificatesIn) : []));
  const keys = names.flatMap((name) => (name.endsWith(".key") ? read(name, createPrivateKey) : []));
  read("authority.key", () => {
    const issuer = new X509Certificate(state["authority.pem"]!);
    if (!keys.some((key) => issuer.checkPrivateKey(key))) throw new Error("it is not the key of the CA");
  });
  return {
    files: new Map(names.map((name) => [name, state[name]!])),
    cas: certificates.map(keyFingerprintOf),
    registry: read(REGISTRY_FILE, decodeRegistry),
  };
}

/** True if both states are of one cluster, before or after any number of rotations. */
export function isSameLineage(a: Omit<CaState, "files">, b: Omit<CaState, "files">): boolean {
  const knows = ({ cas, registry }: typeof a, ca: string): boolean =>
    cas.includes(ca) || rotationsOf(registry.rotation, ca).length > 0;
  return a.cas.some((ca) => knows(b, ca)) || b.cas.some((ca) => knows(a, ca));
}

/** Decides what importing a state into a directory does. A rotation never moves backwards. */
export function planImport(own: Omit<CaState, "files">, hasKey: boolean, imported: CaState): ImportOutcome {
  if (!isSameLineage(own, imported)) return hasKey ? "other CA" : "installed";
  const [ownRotations, importedRotations] = [own, imported].map(({ registry: { rotation } }) =>
    Registry.EMPTY.with({ rotation: { rotations: rotation?.rotations ?? {}, keyHolders: {} } }),
  ) as [Registry, Registry];
  if (!ownRotations.includes(importedRotations)) return "installed";
  // A directory without the key takes it, unless a later rotation has replaced that key.
  const issuer = keyFingerprintOf(new X509Certificate(imported.files.get("authority.pem")!));
  return !hasKey && own.cas[0] === issuer ? "installed" : "merged";
}

function caCertificatesIn(text: string): X509Certificate[] {
  const certificates = certificatesIn(pemText(text));
  if (certificates.length === 0 || !certificates.every(({ ca }) => ca)) throw new Error("it is not a CA certificate");
  return certificates;
}
