/** Collects the licences of the npm packages whose code is compiled into dist/, which ask that their text goes with every copy. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";

const LICENCE_FILE = /^(licen[cs]e|notice|copyrightnotice)(\.(md|txt))?$/i;
/** Some packages of the AWS SDK have no licence file. Its repository has one for all, which this package has too. */
const AWS_SDK = "@aws-sdk/client-s3";

/** The folders of the packages that have code in an output of esbuild's `metafile`. */
export function packagesIn(metafile) {
  const inputs = Object.values(metafile.outputs).flatMap((output) => Object.entries(output.inputs));
  const paths = inputs.filter(([, { bytesInOutput }]) => bytesInOutput > 0).map(([path]) => path);
  return paths.flatMap((path) => /^.*node_modules\/(@[^/]+\/)?[^/]+/.exec(path)?.[0] ?? []);
}

/** The text of dist/THIRD-PARTY-NOTICES. `folders` are relative to `root`. Throws for a package without a licence. */
export function notices(root, folders) {
  const namesByText = new Map();
  for (const folder of [...new Set(folders)].sort()) {
    const { name, version, license } = JSON.parse(readFileSync(join(root, folder, "package.json"), "utf8"));
    const text =
      licenceIn(join(root, folder)) || (name.startsWith("@aws-sdk/") && licenceIn(join(root, "node_modules", AWS_SDK)));
    if (!text) throw new Error(`${name} is compiled into the package, and has no licence file`);
    namesByText.set(text, [...(namesByText.get(text) ?? []), `${name} ${version} (${license})`]);
  }
  const sections = [...namesByText].map(([text, names]) => `${"=".repeat(80)}\n${names.join("\n")}\n\n${text}\n`);
  return ["The files in this folder contain code of these packages, under these licences.\n", ...sections].join("\n");
}

/** Without indentation, which is all that differs between many copies of one licence. */
function licenceIn(folder) {
  const names = readdirSync(folder).filter((name) => LICENCE_FILE.test(name));
  const texts = names.sort().map((name) => readFileSync(join(folder, name), "utf8"));
  return texts
    .join("\n")
    .replace(/^[ \t]+|[ \t\r]+$/gm, "")
    .trim();
}
