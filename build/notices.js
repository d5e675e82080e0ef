/**
 * Collects the licenses of the npm packages that are bundled into dist/, which require their text to accompany every
 * copy.
 */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

const LICENCE_FILE = /^(licen[cs]e|notice|copyrightnotice)(\.(md|txt))?$/i;
/**
 * The package whose license is used for AWS SDK packages without a license file. The SDK's repository has one license
 * for all.
 */
const AWS_SDK = "@aws-sdk/client-s3";

/** The text of dist/THIRD-PARTY-NOTICES. `folders` are absolute. Throws for a package without a licence. */
export function notices(root, folders) {
  return [packageNotices(root, folders), kubernetesNotice(root)].join("\n");
}

/** Like {@link notices}, for a bundle without the table of Kubernetes' types. */
export function packageNotices(root, folders) {
  const namesByText = new Map();
  for (const folder of [...folders].sort()) {
    const { name, version, license } = JSON.parse(readFileSync(join(folder, "package.json"), "utf8"));
    const text = licenceIn(folder) || (name.startsWith("@aws-sdk/") && licenceIn(join(root, "node_modules", AWS_SDK)));
    if (!text) throw new Error(`${name} is compiled into the package, and has no licence file`);
    namesByText.set(text, [...(namesByText.get(text) ?? []), `${name} ${version} (${license})`]);
  }
  const sections = [...namesByText].map(([text, names]) => `${"=".repeat(80)}\n${names.join("\n")}\n\n${text}\n`);
  const heading = "The files in this folder contain code of these packages, under these licences.\n";
  return [heading, ...sections].join("\n");
}

/** The table of Kubernetes' types is derived from Go modules, whose license is the same as Quorate's. */
function kubernetesNotice(root) {
  const { notice } = JSON.parse(readFileSync(join(root, "packages/kubernetes/schema/table.json"), "utf8"));
  return `${"=".repeat(80)}\nThe table of Kubernetes' types\n\n${notice}\nThe file LICENSE of this package has the text.\n`;
}

/**
 * Returns a package's license text without indentation, which is the only difference between many copies of one
 * license.
 */
function licenceIn(folder) {
  const names = readdirSync(folder).filter((name) => LICENCE_FILE.test(name));
  const texts = names.sort().map((name) => readFileSync(join(folder, name), "utf8"));
  return texts
    .join("\n")
    .replace(/^[ \t]+|[ \t\r]+$/gm, "")
    .trim();
}
