/**
 * Builds the software bill of materials (SBOM) of a release, in CycloneDX 1.6 JSON. It lists the npm packages whose code
 * esbuild has bundled, and the runtime dependencies at their locked versions.
 *
 * The SBOM is reproducible: it has no timestamp, its lists are sorted, and its serial number is derived from its content.
 */
import { createHash } from "node:crypto";
import { readFileSync } from "node:fs";
import { join } from "node:path";

/** The file name of the SBOM in the packages and in the standalone archive. */
export const SBOM_FILE = "sbom.cdx.json";

/** The property that tells how a component reaches the user: "bundled", "installed", or both in two entries. */
const DELIVERY = "quorate:delivery";
const MODULES = "node_modules/";
const ALGORITHMS = { sha1: "SHA-1", sha256: "SHA-256", sha384: "SHA-384", sha512: "SHA-512" };

/**
 * Returns the text of an npm package's SBOM.
 *
 * @param manifest the package's package.json, whose `dependencies` and `optionalDependencies` npm installs with it
 * @param bundled the absolute directories of the packages that are bundled into it
 * @param lock package-lock.json, which supplies the dependencies' versions and the hashes of all tarballs
 * @throws Error if a required dependency is not in the lock file, or a package declares no license
 */
export function packageSbom(manifest, bundled, lock) {
  const locked = Object.entries(lock.packages).map(([path, entry]) => ({ name: nameAt(path), ...entry }));
  const components = new Map();
  const add = (entry, delivery, scope) => {
    const component = components.get(purlOf(entry)) ?? { ...componentOf(entry), scope, properties: [] };
    if (!isDelivered(component, delivery)) component.properties.push({ name: DELIVERY, value: delivery });
    components.set(component.purl, component);
  };
  for (const directory of bundled) {
    const own = JSON.parse(readFileSync(join(directory, "package.json"), "utf8"));
    const integrity = locked.find(({ name, version }) => name === own.name && version === own.version)?.integrity;
    add({ ...own, integrity }, "bundled", "required");
  }
  for (const { entry, isOptional } of installedWith(manifest, lock)) {
    add(entry, "installed", isOptional ? "optional" : "required");
  }
  const type = manifest.bin === undefined ? "library" : "application";
  return textOf({ ...componentOf(manifest), type }, [...components.values()]);
}

/**
 * Returns the text of the standalone archive's SBOM: that of the npm package, without the dependencies that the archive
 * lacks, and with Node.
 *
 * @param packageText the result of {@link packageSbom}
 * @param archive `installedVersion(name)` returns the version in the archive's node_modules, or null. `node` has the
 *   `version` and the bytes (`binary`) of the archive's Node.
 * @throws Error if the archive has another version of a dependency than the package's SBOM
 */
export function archiveSbom(packageText, { installedVersion, node }) {
  const { metadata, components } = JSON.parse(packageText);
  const present = components.flatMap((component) => {
    if (!isDelivered(component, "installed")) return component;
    const version = installedVersion(component.name);
    if (version === null && component.scope === "optional") return [];
    if (version === component.version) return { ...component, scope: "required" };
    throw new Error(`the archive has version ${version} of ${component.name}, and not ${component.version}`);
  });
  const purl = `pkg:generic/node@${node.version}`;
  const runtime = {
    type: "application",
    "bom-ref": purl,
    name: "node",
    version: node.version,
    purl,
    // Vulnerability databases list Node under this name, and not under a package URL.
    cpe: `cpe:2.3:a:nodejs:node.js:${node.version}:*:*:*:*:*:*:*`,
    licenses: [{ expression: "MIT" }],
    hashes: [{ alg: "SHA-256", content: createHash("sha256").update(node.binary).digest("hex") }],
    scope: "required",
    properties: [{ name: DELIVERY, value: "installed" }],
  };
  return textOf(metadata.component, [...present, runtime]);
}

/** Returns an SBOM's text with another npm name for its product: the one under which it is published. */
export function renamedSbom(text, name) {
  const { metadata, components } = JSON.parse(text);
  const purl = purlOf({ name, version: metadata.component.version });
  return textOf({ ...metadata.component, "bom-ref": purl, name, purl }, components);
}

/** Returns the lock file's entries of all direct and indirect runtime dependencies, the required ones first. */
function installedWith(manifest, lock) {
  const found = new Map();
  const visit = (from, { dependencies = {}, optionalDependencies = {} }, isOptional) => {
    for (const name of Object.keys({ ...dependencies, ...optionalDependencies })) {
      const path = resolveIn(lock, from, name);
      const mayBeAbsent = isOptional || name in optionalDependencies;
      if (path === null && name in optionalDependencies) continue;
      if (path === null) throw new Error(`${name} is a dependency, and is not in package-lock.json`);
      if (found.has(path) && (mayBeAbsent || !found.get(path).isOptional)) continue;
      found.set(path, { entry: { name, ...lock.packages[path] }, isOptional: mayBeAbsent });
      visit(path, lock.packages[path], mayBeAbsent);
    }
  };
  visit("", manifest, false);
  return [...found.values()].sort((a, b) => Number(a.isOptional) - Number(b.isOptional));
}

/** Returns the lock file's path of the package that Node loads as `name` from the package at `from`, or null. */
function resolveIn(lock, from, name) {
  const path = `${from === "" ? "" : `${from}/`}${MODULES}${name}`;
  if (path in lock.packages) return path;
  return from === "" ? null : resolveIn(lock, from.slice(0, Math.max(0, from.lastIndexOf(MODULES) - 1)), name);
}

function nameAt(path) {
  return path.slice(path.lastIndexOf(MODULES) + MODULES.length);
}

function isDelivered({ properties }, delivery) {
  return properties.some(({ name, value }) => name === DELIVERY && value === delivery);
}

function purlOf({ name, version }) {
  return `pkg:npm/${name.replace("@", "%40")}@${encodeURIComponent(version)}`;
}

/** Describes an npm package. `integrity` is npm's hash of the package's tarball, such as "sha512-BASE64". */
function componentOf({ name, version, license, integrity }) {
  if (typeof license !== "string") throw new Error(`${name} is part of the release, and declares no license`);
  const purl = purlOf({ name, version });
  const hashes = (integrity?.split(" ") ?? []).map((each) => {
    const [algorithm, digest] = each.split("-");
    return { alg: ALGORITHMS[algorithm], content: Buffer.from(digest, "base64").toString("hex") };
  });
  const licenses = [{ expression: license }];
  return { type: "library", "bom-ref": purl, name, version, purl, licenses, ...(hashes.length > 0 && { hashes }) };
}

function textOf(product, unsorted) {
  const components = unsorted.toSorted((a, b) => (a.purl < b.purl ? -1 : 1));
  // Bundling removes the boundaries between packages, so the product depends on each component directly.
  const dependencies = [{ ref: product.purl, dependsOn: components.map(({ purl }) => purl) }];
  const content = { metadata: { component: product }, components, dependencies };
  const head = { bomFormat: "CycloneDX", specVersion: "1.6", serialNumber: serialNumberOf(content), version: 1 };
  return `${JSON.stringify({ ...head, ...content })}\n`;
}

/** Returns a name-based UUID (RFC 9562, version 8) from the SHA-256 of the content. */
function serialNumberOf(content) {
  const bytes = createHash("sha256").update(JSON.stringify(content)).digest().subarray(0, 16);
  bytes[6] = 0x80 | (bytes[6] & 0x0f);
  bytes[8] = 0x80 | (bytes[8] & 0x3f);
  return `urn:uuid:${bytes.toString("hex").replace(/^(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-")}`;
}
