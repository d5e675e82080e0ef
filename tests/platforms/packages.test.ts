/** The .deb and .rpm packages, as the distributions' tools read them. systemd.test.ts installs them. */
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { globSync, mkdtempSync, readFileSync, rmSync, utimesSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, it } from "node:test";
import { GLIBC_MIN } from "../../packaging/standalone.ts";
import { writeSystemPackages } from "../../packaging/system-packages.ts";
import { assertSymbolVersions } from "../harness/symbol-versions.ts";
import { artifact, ROOT, VERSION, withoutTools } from "./harness.ts";

const run = (program: string, ...args: readonly string[]): string =>
  execFileSync(program, args, { encoding: "utf8", maxBuffer: 1 << 26 }).trim();

const skip = withoutTools("nfpm", "dpkg-deb", "lintian", "rpm", "objdump");

for (const [arch, debArch, rpmArch] of [
  ["x64", "amd64", "x86_64"],
  ["arm64", "arm64", "aarch64"],
] as const) {
  describe(`the packages for ${arch}`, { skip, timeout: 1_800_000 }, () => {
    const names = [`quorate_${VERSION}-1_${debArch}.deb`, `quorate-${VERSION}-1.${rpmArch}.rpm`];
    let deb: string;
    let rpm: string;
    let scratch: string;
    /** The unpacked standalone archive, and the unpacked .deb. */
    let standalone: string;
    let root: string;
    before(() => {
      const directory = artifact(`packages-${arch}`);
      [deb, rpm] = names.map((name) => join(directory, name)) as [string, string];
      scratch = mkdtempSync(join(tmpdir(), "quorate-packages-"));
      [standalone, root] = [join(scratch, `quorate-${VERSION}-linux-${arch}`), join(scratch, "root")];
      run("tar", "-xf", join(artifact(`archive-${arch}`), `quorate-${VERSION}-linux-${arch}.tar.gz`), "-C", scratch);
      run("dpkg-deb", "--extract", deb, root);
    });
    after(() => rmSync(scratch, { recursive: true, force: true }));

    it("hold the archive's program and the one unit", () => {
      for (const name of ["bin", "lib"])
        run("diff", "-r", "--no-dereference", join(standalone, name), join(root, "usr/lib/quorate", name));
      assert.equal(
        readFileSync(join(root, "usr/lib/systemd/system/quorate.service"), "utf8"),
        readFileSync(join(ROOT, "packaging/quorate.service"), "utf8").replaceAll("/opt/", "/usr/lib/"),
      );
      const programFiles = (paths: string[]): string[] =>
        paths.filter((path) => path.includes("usr/lib/quorate/")).sort();
      assert.deepEqual(
        programFiles(run("rpm", "--query", "--list", "--package", rpm).split("\n")),
        programFiles(globSync("**", { cwd: root }).map((name) => `/${name}`)),
      );
    });

    it("are the same bytes when built from other files' times, in another place, time zone and number of threads", () => {
      for (const name of globSync("{bin,lib}/**", { cwd: standalone })) utimesSync(join(standalone, name), 1, 1);
      const SOURCE_DATE_EPOCH = run("rpm", "--query", "--queryformat", "%{BUILDTIME}", "--package", rpm);
      Object.assign(process.env, { SOURCE_DATE_EPOCH, TZ: "Asia/Tokyo", GOMAXPROCS: "1" });
      try {
        writeSystemPackages(arch, standalone, scratch);
      } finally {
        for (const name of ["SOURCE_DATE_EPOCH", "TZ", "GOMAXPROCS"]) delete process.env[name];
      }
      run("cmp", deb, join(scratch, names[0]!));
      run("cmp", rpm, join(scratch, names[1]!));
    });

    it("depend on exactly the C library that their programs need", () => {
      assertSymbolVersions(standalone);
      assert.ok(run("dpkg-deb", "--field", deb, "Depends").includes(`libc6 (>= ${GLIBC_MIN})`));
      assert.ok(run("rpm", "--query", "--requires", "--package", rpm).includes(`(GLIBC_${GLIBC_MIN})`));
    });

    it("depend on libatomic, which minimal systems lack", () => {
      assert.match(run("dpkg-deb", "--field", deb, "Depends"), /\blibatomic1\b/);
      assert.match(run("rpm", "--query", "--requires", "--package", rpm), /^libatomic\.so\.1\(\)\(64bit\)$/m);
    });

    it("pass lintian without an error or a warning, and rpm's checks of a transaction", () => {
      const { status, stdout, stderr } = spawnSync("lintian", ["--fail-on=error,warning", deb], { encoding: "utf8" });
      assert.equal(status, 0, stdout + stderr);
      assert.match(run("rpm", "--checksig", rpm), /digests OK$/);
      run("rpm", "--install", "--test", "--nodeps", "--ignorearch", `--dbpath=${join(scratch, "rpmdb")}`, rpm);
    });
  });
}
