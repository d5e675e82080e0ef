/** `npm run release` as the owner runs it, in fresh clones of the last commit. Changes that are not committed are not tried. */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import type { Publication } from "../../packaging/publication.ts";
import { ROOT, VERSION, withoutTools } from "./harness.ts";

describe("npm run release", { skip: withoutTools("git", "helm", "go", "nfpm", "dpkg-deb") }, () => {
  const scratch = mkdtempSync(join(tmpdir(), "quorate-releases-"));
  after(() => rmSync(scratch, { recursive: true, force: true }));

  /** Returns the command's output. */
  function sh(cwd: string, command: string): string {
    const env = { ...process.env, npm_config_prefer_offline: "true" };
    return execFileSync("sh", ["-ec", command], { cwd, env, encoding: "utf8", stdio: "pipe" });
  }

  function clone(name: string, umask = "022"): string {
    sh(scratch, `umask ${umask}; git clone --quiet --shared '${ROOT}' '${name}'`);
    return join(scratch, name);
  }

  it("gives the same checksums in another directory, at another time and with another umask", () => {
    const [first, second] = [clone("first"), clone("some where/else", "077")];
    sh(first, "npm run release");
    sh(second, "umask 077; TZ=Asia/Tokyo npm run release");
    assert.equal(sh(second, "cat release/SHA256SUMS"), sh(first, "cat release/SHA256SUMS"));
    const checked = sh(join(first, "release"), "sha256sum --check --strict SHA256SUMS").match(/^.*(?=: OK$)/gm)!;
    assert.deepEqual([...checked, "SHA256SUMS"].sort(), readdirSync(join(first, "release")).sort());
    assert.equal(sh(first, "git status --porcelain"), "");
  });

  describe("with the owner's settings", () => {
    const settings: Publication = {
      repository: "https://example.com/owner/store",
      npmName: "@example/store",
      npmClientName: "@example/store-client",
      imageRepository: "registry.example.com/owner/store",
      maintainer: "An Owner <owner@example.com>",
    };
    const checkout = join(scratch, "named");
    const release = join(checkout, "release");

    it("builds for a tag only what is committed, has that version, and is released in the changelog", () => {
      clone("named");
      const refusal = (...args: readonly string[]): string => {
        const { status, stderr } = spawnSync("npm", ["run", "release", "--", ...args], { cwd: checkout });
        assert.equal(status, 2, String(stderr));
        return String(stderr);
      };
      const changelog = (heading: string) => writeFileSync(join(checkout, "CHANGELOG.md"), `## ${heading}\n\nNews.\n`);
      writeFileSync(join(checkout, "packaging/publication.json"), JSON.stringify(settings));
      assert.match(refusal("--tag", "v0.0.1"), /the tag is v0\.0\.1, but/);
      changelog(`${VERSION} (unreleased)`);
      assert.match(refusal("--tag", `v${VERSION}`), /still calls \S+ unreleased/);
      changelog(VERSION);
      assert.match(refusal("--tag", `v${VERSION}`), /not committed/);
      assert.match(refusal("msi"), /no part "msi"; it has notes, /);
      assert.match(refusal("notes", "--out", "docs"), /docs is not empty/);
      sh(checkout, "git -c user.name=Owner -c user.email=owner@example.com commit --quiet --all --message=Release");
      sh(checkout, `npm run release -- --tag v${VERSION} notes install-script npm chart`);
      assert.equal(readFileSync(join(release, "RELEASE-NOTES.md"), "utf8"), "News.\n");
      assert.ok(sh(release, "sh install.sh --help").includes(`${settings.repository}/releases/download/v${VERSION}`));
    });

    it("names the npm packages, which programs import as before through aliases", () => {
      const project = join(scratch, "project");
      mkdirSync(project);
      const dependencies = {
        quorate: `file:${release}/example-store-${VERSION}.tgz`,
        "@quorate/client": `file:${release}/example-store-client-${VERSION}.tgz`,
      };
      writeFileSync(join(project, "package.json"), JSON.stringify({ dependencies }));
      sh(project, "npm install --no-audit --no-fund");
      writeFileSync(
        join(project, "main.mjs"),
        `import "quorate"; import "quorate/testing"; import "quorate/client"; import "@quorate/client/recipes";`,
      );
      sh(project, "node main.mjs");
      assert.ok(sh(project, "node_modules/.bin/quorate version").startsWith(`quorate ${VERSION}`));
      const read = (path: string) => JSON.parse(readFileSync(path, "utf8"));
      const manifest = read(join(project, "node_modules/quorate/package.json"));
      assert.deepEqual([manifest.name, manifest.private], [settings.npmName, undefined]);
      assert.equal(read(join(project, "node_modules/@quorate/client/package.json")).name, settings.npmClientName);
      const sbom = read(join(release, `example-store-${VERSION}.cdx.json`));
      assert.equal(sbom.metadata.component.purl, `pkg:npm/%40example/store@${VERSION}`);
    });

    it("makes the chart run the published image", () => {
      const rendered = sh(release, `helm template store quorate-${VERSION}-chart.tgz`);
      const images = new Set(rendered.match(/(?<=^ +image: ).*/gm));
      assert.deepEqual([...images], [`"${settings.imageRepository}:${VERSION}"`]);
    });

    it("marks an npm package without a name as private, so that npm does not publish it", () => {
      writeFileSync(join(checkout, "packaging/publication.json"), JSON.stringify({ ...settings, npmName: null }));
      sh(checkout, "npm run release -- npm");
      assert.equal(JSON.parse(sh(release, `tar -xzOf quorate-${VERSION}.tgz package/package.json`)).private, true);
    });
  });
});
