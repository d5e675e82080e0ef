/**
 * Exports and imports the state that all voters of a cluster with the built-in CA share: the CA certificates, the CA
 * keys and the certificate registry. Encrypted backups carry it. A member's own key and certificate are no part of it.
 */
import { createPrivateKey, X509Certificate } from "node:crypto";
import { existsSync, readdirSync, readFileSync, rmSync } from "node:fs";
import { Registry } from "@quorate/lifecycle/pki/registry";
import { decodeRegistry, encodeRegistry } from "@quorate/lifecycle/pki/registry-codec";
import { throwIfBroken } from "@quorate/platform";
import { writePrivateFile } from "../system/private-file.ts";
import { keyOf } from "./certificate-facts.ts";
import { discardRegistry, REGISTRY_FILE, RegistryFile, readRegistry, spool } from "./registry-file.ts";

/** File contents by file name. */
export type CaState = Record<string, string>;

/**
 * What an import did:
 * - "installed": the directory has the imported CA and registry.
 * - "merged": the directory had the same CA or a later one, and has merged the imported registry.
 * - "other CA": the directory has the key of an unrelated CA, and is unchanged.
 */
export type ImportOutcome = "installed" | "merged" | "other CA";

const CA_FILE = /^authority(-[a-z0-9-]{1,64})?\.(pem|key)$/;
const CERTIFICATE = "authority.pem";
const KEY = "authority.key";

/** Reads the state in an `authority` directory. Throws system errors, or a user-facing Error if the registry is lost. */
export function exportCaState(directory: string): CaState {
  const registry = encodeRegistry(readRegistry(directory));
  const names = readdirSync(directory).filter((name) => CA_FILE.test(name));
  const files = names.sort().map((name) => [name, readFileSync(`${directory}/${name}`, "latin1")]);
  return { ...Object.fromEntries(files), [REGISTRY_FILE]: registry };
}

/**
 * Imports a state into an `authority` directory, which must exist. No revocation is forgotten, and no rotation moves
 * backwards. Files with other names, from later releases, are ignored. Throws a user-facing Error, before anything is
 * written, if the state is malformed. Throws system errors.
 */
export function importCaState(directory: string, state: Readonly<CaState>): ImportOutcome {
  const { files, registry } = validated(state);
  const stored = new RegistryFile(directory).load();
  const own = stored.registry.merge(stored.spooled);
  const hasKey = existsSync(`${directory}/${KEY}`);
  const ownCas = existsSync(`${directory}/${CERTIFICATE}`)
    ? casIn(readFileSync(`${directory}/${CERTIFICATE}`, "latin1"), own)
    : [];
  const isSameLineage = casIn(state[CERTIFICATE]!, registry).some((ca) => ownCas.includes(ca));
  if (hasKey && !isSameLineage) return "other CA";
  if (ownCas.length > 0 && !isSameLineage) {
    discardRegistry(directory);
    for (const name of ["invitation", "member.pem"]) rmSync(`${directory}/${name}`, { force: true });
  }
  // The registry comes first, so that a crash cannot leave a CA without its revocations.
  spool(directory, registry);
  const rotationOf = ({ rotation }: Registry): Registry => Registry.EMPTY.with({ rotation });
  const isBehind = isSameLineage && !rotationOf(registry).includes(rotationOf(own));
  const isAhead = !isSameLineage || !rotationOf(own).includes(rotationOf(registry));
  if (isBehind || (hasKey && !isAhead)) return "merged";
  // The presence of the CA key implies that the other files belong to it, so it is written last.
  for (const [name, text] of files.sort(([a], [b]) => Number(a === KEY) - Number(b === KEY))) {
    writePrivateFile(`${directory}/${name}`, text);
  }
  return "installed";
}

/** Returns the fingerprints of all CAs that a certificate file and a registry know. */
function casIn(pem: string, { issued, revocations }: Registry): string[] {
  const recorded = [...issued.map(({ ca }) => ca), ...revocations.flatMap(({ cas }) => cas)];
  return [...new Set([...certificatesOf(pem).map(keyOf), ...recorded])];
}

function certificatesOf(pem: string): X509Certificate[] {
  const blocks = pem.match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
  return blocks.map((block) => new X509Certificate(block));
}

function validated(state: Readonly<CaState>): { files: [string, string][]; registry: Registry } {
  const files = Object.entries(state).filter(([name]) => CA_FILE.test(name));
  const check = <T>(name: string, read: (text: string) => T): T => {
    try {
      if (typeof state[name] !== "string") throw new Error("it is missing");
      return read(state[name]);
    } catch (error) {
      throwIfBroken(error);
      throw new Error(`the CA's file ${name} cannot be used: ${(error as Error).message}`, { cause: error });
    }
  };
  const names = [...new Set([CERTIFICATE, KEY, ...files.map(([name]) => name)])];
  const certificates = names
    .filter((name) => name.endsWith(".pem"))
    .flatMap((name) =>
      check(name, (text) => {
        const found = certificatesOf(text);
        if (found.length === 0 || !found.every(({ ca }) => ca)) throw new Error("it is not a CA certificate");
        return found;
      }),
    );
  for (const name of names.filter((each) => each.endsWith(".key"))) {
    check(name, (text) => {
      const key = createPrivateKey(text);
      // The certificate of a CA that a rotation is introducing may be only in the registry.
      if (name === KEY && !certificates.some((each) => each.checkPrivateKey(key)))
        throw new Error("it is not the key of the CA");
    });
  }
  return { files, registry: check(REGISTRY_FILE, decodeRegistry) };
}
