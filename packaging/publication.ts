/**
 * Reads publication.json, the one place for the addresses and names under which Quorate is published. Each is null until
 * the owner has it, and a release builds with any of them null.
 */
import { readFileSync } from "node:fs";
import { join } from "node:path";

export interface Publication {
  /** The repository's web address: "https://HOST/OWNER/NAME". Its releases are at /releases/download/vVERSION. */
  readonly repository: string | null;
  /** The npm name of the package that programs import as `quorate`. */
  readonly npmName: string | null;
  /** The npm name of the package that programs import as `@quorate/client`. */
  readonly npmClientName: string | null;
  /** The container image's name without a tag: "REGISTRY/PATH". */
  readonly imageRepository: string | null;
  /** The maintainer of the .deb and .rpm packages: "NAME <EMAIL>". */
  readonly maintainer: string | null;
}

const NPM_NAME = /^(@[a-z0-9][a-z0-9._-]*\/)?[a-z0-9][a-z0-9._-]*$/;
/** The values are written into shell scripts and YAML, so these patterns allow nothing that would need quoting there. */
const FORMS: Readonly<Record<keyof Publication, readonly [pattern: RegExp, example: string]>> = {
  repository: [/^https:\/\/[\w.-]+(:\d+)?(\/[\w.-]+)+(?<!\.git)$/, "https://HOST/OWNER/NAME, without .git"],
  npmName: [NPM_NAME, "an npm package's name"],
  npmClientName: [NPM_NAME, "an npm package's name"],
  imageRepository: [/^[a-z0-9.-]+(:\d+)?(\/[a-z0-9._-]+)+$/, "REGISTRY/PATH in lower case, without a tag"],
  maintainer: [/^[^<>\n]+ <[^<>\s]+@[^<>\s]+>$/, "NAME <EMAIL>"],
};

/** Throws an Error that names the setting if one is missing, unknown or malformed. */
export function parsePublication(text: string): Publication {
  const settings: Record<string, unknown> = JSON.parse(text);
  const unknown = Object.keys(settings).find((name) => !Object.hasOwn(FORMS, name));
  if (unknown !== undefined) throw new Error(`packaging/publication.json: there is no setting "${unknown}"`);
  for (const [name, [pattern, example]] of Object.entries(FORMS)) {
    const value = settings[name];
    if (value === null || (typeof value === "string" && pattern.test(value))) continue;
    throw new Error(`packaging/publication.json: "${name}" must be null or ${example}, not ${JSON.stringify(value)}`);
  }
  return settings as unknown as Publication;
}

const read = (path: string): string => readFileSync(join(import.meta.dirname, path), "utf8");

export const PUBLICATION: Publication = parsePublication(read("publication.json"));

/** The version of this release, such as "2.0.0". Its git tag is `v` and the version. */
export const VERSION: string = JSON.parse(read("../package.json")).version;
