/** Checks what the programs of a standalone directory (packaging/standalone.ts) need from the system's libraries. Needs objdump. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { globSync } from "node:fs";
import { GLIBC_MIN } from "../../packaging/standalone.ts";

/** The newest versions in libstdc++, libgcc and libatomic of GCC 8, which RHEL 8 has and the .deb asks for. */
const GCC_8: Readonly<Record<string, string>> = { GLIBCXX: "3.4.25", CXXABI: "1.3.11", GCC: "7.0.0", LIBATOMIC: "1.2" };

/** The libraries that the image contains, and that the packages depend on. */
const PROVIDED = /^(ld-linux-[\w-]+|lib(atomic|c|dl|gcc_s|m|pthread|resolv|rt|stdc\+\+))\.so\.\d$/;

const compare = new Intl.Collator("en", { numeric: true }).compare;

/** Throws unless Node, the only native code, needs exactly the glibc that the release demands, and no more than GCC 8's libraries. */
export function assertSymbolVersions(directory: string): void {
  const programs = globSync(["lib/node", "lib/**/*.node"], { cwd: directory });
  assert.deepEqual(programs, ["lib/node"]);
  const headers = execFileSync("objdump", ["--private-headers", ...programs], { cwd: directory, encoding: "utf8" });

  for (const [, library] of headers.matchAll(/^ +NEEDED +(\S+)$/gm)) {
    assert.match(library!, PROVIDED, `the image and the packages do not provide ${library}`);
  }

  const newest = (family: string): string =>
    headers
      .match(new RegExp(`(?<= ${family}_)[\\d.]+$`, "gm"))!
      .sort(compare)
      .at(-1)!;
  assert.equal(newest("GLIBC"), GLIBC_MIN);
  for (const [family, limit] of Object.entries(GCC_8)) {
    assert.ok(compare(newest(family), limit) <= 0, `${family}_${newest(family)} is newer than ${limit}`);
  }
}
