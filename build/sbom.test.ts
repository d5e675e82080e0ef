import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, test } from "node:test";
import { archiveSbom, packageSbom } from "./sbom.js";

const root = mkdtempSync(join(tmpdir(), "quorate-sbom-"));
after(() => rmSync(root, { recursive: true }));

const MANIFEST = {
  name: "product",
  version: "1.0.0",
  license: "Apache-2.0",
  dependencies: { direct: "1.0.0" },
  optionalDependencies: { native: "2.0.0" },
};
const LOCK = {
  packages: {
    "node_modules/direct": { version: "1.0.0", license: "MIT", dependencies: { shared: "3" } },
    "node_modules/direct/node_modules/shared": { version: "3.0.0", license: "ISC" },
    "node_modules/shared": { version: "4.0.0", license: "ISC" },
    "node_modules/native": { version: "2.0.0", license: "MIT", optionalDependencies: { "native-arm": "2.0.0" } },
    "node_modules/native-arm": { version: "2.0.0", license: "MIT" },
    "node_modules/@scope/inside": { version: "5.0.0", integrity: "sha512-AAEC/w==" },
  },
};
const NODE = { version: "24.0.0", binary: new Uint8Array() };

function packageAt(name: string, manifest: object): string {
  const directory = join(root, name);
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, "package.json"), JSON.stringify({ name, ...manifest }));
  return directory;
}

const BUNDLED = [
  packageAt("@scope/inside", { version: "5.0.0", license: "(MIT OR Apache-2.0)" }),
  packageAt("direct", { version: "1.0.0", license: "MIT" }),
];

function rowsOf(text: string): string[] {
  const components: { purl: string; scope: string; properties: { value: string }[] }[] = JSON.parse(text).components;
  return components.map(({ purl, scope, properties }) =>
    [purl, scope, ...properties.map(({ value }) => value)].join(" "),
  );
}

test("an SBOM lists the bundled packages and the dependencies that Node would load, and no other locked package", () => {
  const text = packageSbom(MANIFEST, BUNDLED, LOCK);
  assert.deepEqual(rowsOf(text), [
    "pkg:npm/%40scope/inside@5.0.0 required bundled",
    "pkg:npm/direct@1.0.0 required bundled installed",
    "pkg:npm/native-arm@2.0.0 optional installed",
    "pkg:npm/native@2.0.0 optional installed",
    "pkg:npm/shared@3.0.0 required installed",
  ]);
  const [{ hashes, licenses }] = JSON.parse(text).components;
  assert.deepEqual(hashes, [{ alg: "SHA-512", content: "000102ff" }]);
  assert.deepEqual(licenses, [{ expression: "(MIT OR Apache-2.0)" }]);
});

test("the same packages give the same bytes in any order, and other packages another serial number", () => {
  const text = packageSbom(MANIFEST, BUNDLED, LOCK);
  assert.equal(packageSbom(MANIFEST, BUNDLED.toReversed(), LOCK), text);
  assert.match(
    JSON.parse(text).serialNumber,
    /^urn:uuid:[\da-f]{8}-[\da-f]{4}-8[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/,
  );
  assert.notEqual(JSON.parse(packageSbom(MANIFEST, [], LOCK)).serialNumber, JSON.parse(text).serialNumber);
});

test("a package without a license, or a dependency that is not locked, fails the build", () => {
  assert.throws(() => packageSbom(MANIFEST, [packageAt("bare", { version: "1.0.0" })], LOCK), /bare .* no license/);
  assert.throws(() => packageSbom(MANIFEST, [], { packages: {} }), /direct .* not in package-lock\.json/);
});

test("the archive's SBOM adds Node, drops absent optional packages, and rejects a version that was not locked", () => {
  const text = packageSbom(MANIFEST, BUNDLED, LOCK);
  const versions: Record<string, string> = { direct: "1.0.0", native: "2.0.0", shared: "3.0.0" };
  assert.deepEqual(rowsOf(archiveSbom(text, { installedVersion: (name) => versions[name] ?? null, node: NODE })), [
    "pkg:generic/node@24.0.0 required installed",
    "pkg:npm/%40scope/inside@5.0.0 required bundled",
    "pkg:npm/direct@1.0.0 required bundled installed",
    "pkg:npm/native@2.0.0 required installed",
    "pkg:npm/shared@3.0.0 required installed",
  ]);
  assert.throws(() => archiveSbom(text, { installedVersion: () => "9.0.0", node: NODE }), /9\.0\.0 of direct/);
});
