/**
 * Builds the .deb and .rpm packages with nfpm, from the standalone directory (standalone.ts) and system-packages/.
 *
 *   /usr/lib/quorate       bin/ and lib/ of the standalone directory
 *   /usr/bin/quorate       the only command on PATH, because `etcd` and `etcdctl` belong to the distribution's etcd
 *   quorate.service        the archive's unit, with this path instead of /opt/quorate
 *   /etc/quorate.env       the settings, for root alone, because they may hold a join token
 *
 * The unit keeps DynamicUser=, although the packages create the user. systemd then runs the member as that user. The unit
 * creates /var/lib/quorate, and no package owns, moves or deletes that directory.
 *
 * Avoid changing quorate.env: every operator has edited it, so dpkg would ask each of them at the next upgrade.
 *
 * Guarantees, which tests/platforms/packages.test.ts and systemd.test.ts check: the same input and SOURCE_DATE_EPOCH give the
 * same bytes; no installation or upgrade starts or stops a member; no removal deletes data.
 */
import { execFileSync } from "node:child_process";
import { globSync, lstatSync, mkdtempSync, readFileSync, readlinkSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { SBOM_FILE } from "../build/sbom.js";
import { PUBLICATION, VERSION } from "./publication.ts";
import { type Arch, GLIBC_MIN } from "./standalone.ts";

const FILES = join(import.meta.dirname, "system-packages");
const INSTALLED = "/usr/lib/quorate";
const DOCS = "/usr/share/doc/quorate";

/** Both formats require a maintainer. The domain is reserved for addresses that do not exist (RFC 2606). */
const MAINTAINER: string = PUBLICATION.maintainer ?? "Quorate <unpublished@quorate.invalid>";

const DESCRIPTION = `replicated key-value store that speaks the API of etcd
Quorate is a strongly consistent key-value store, replicated with Raft. This
package has the server, the command-line tools, a systemd unit and its own
Node.js runtime. It can be installed beside etcd.`;

const COPYRIGHT = `Copyright 2026 the Quorate authors
License: Apache-2.0, in /usr/share/common-licenses/Apache-2.0

The licenses of the included programs are in ${INSTALLED}/lib:
LICENSE-node, dist/THIRD-PARTY-NOTICES, and each directory of node_modules.
`;

const USER = 'u quorate - "Quorate member" /var/lib/quorate\n';
const PRESET = `# The first boot of a machine image enables every unit that no preset disables.
disable quorate.service
`;
const NEEDRESTART = `# Ubuntu's needrestart would restart the member after an upgrade, perhaps on all machines at once.
$nrconf{override_rc}{qr(^quorate\\.service$)} = 0;
`;

type Format = "deb" | "rpm";

/**
 * Writes the .deb and the .rpm of one architecture to the directory `out`. SOURCE_DATE_EPOCH must be set. Throws if nfpm fails.
 *
 * @param directory the standalone directory of that architecture
 */
export function writeSystemPackages(arch: Arch, directory: string, out: string, version: string = VERSION): void {
  const scratch = mkdtempSync(join(tmpdir(), "quorate-packages-"));
  let count = 0;
  const saved = (text: string): string => {
    const path = join(scratch, `${count++}`);
    writeFileSync(path, text);
    return path;
  };
  try {
    const config = saved(JSON.stringify(nfpmConfig(arch, directory, version, saved)));
    for (const format of ["deb", "rpm"] satisfies Format[]) {
      const args = ["package", `--config=${config}`, `--packager=${format}`, `--target=${out}`];
      execFileSync("nfpm", args, { stdio: ["ignore", "ignore", "inherit"] });
    }
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

/** `saved` writes a text to a temporary file, and returns its path. */
function nfpmConfig(arch: Arch, directory: string, version: string, saved: (text: string) => string): object {
  const date = new Date(Number(process.env.SOURCE_DATE_EPOCH) * 1000).toISOString();
  const unit = readFileSync(join(directory, "quorate.service"), "utf8").replaceAll("/opt/quorate", INSTALLED);
  const changes = [{ note: `Quorate ${version}: see its release notes.` }];
  const deb = { urgency: "medium", distributions: ["stable"] };
  return {
    name: "quorate",
    version,
    release: "1",
    arch: arch === "x64" ? "amd64" : arch,
    section: "database",
    maintainer: MAINTAINER,
    homepage: PUBLICATION.repository ?? "",
    license: "Apache-2.0",
    description: DESCRIPTION,
    mtime: date,
    disable_globbing: true,
    changelog: saved(JSON.stringify([{ semver: `${version}-1`, date, packager: MAINTAINER, deb, changes }])),
    contents: [
      // rpm removes only the directories that a package lists.
      { dst: INSTALLED, type: "dir" },
      ...globSync(["{bin,lib}/**", SBOM_FILE], { cwd: directory }).map((name) => installed(directory, name)),
      link("../lib/quorate/bin/quorate", "/usr/bin/quorate"),
      file(join(FILES, "quorate.env"), "/etc/quorate.env", { type: "config|noreplace" }, 0o600),
      file(saved(unit), "/usr/lib/systemd/system/quorate.service"),
      file(saved(PRESET), "/usr/lib/systemd/system-preset/80-quorate.preset"),
      file(saved(USER), "/usr/lib/sysusers.d/quorate.conf"),
      file(saved(NEEDRESTART), "/etc/needrestart/conf.d/quorate.conf", { type: "config", packager: "deb" }),
      file(saved(COPYRIGHT), `${DOCS}/copyright`, { packager: "deb" }),
      file(join(FILES, "lintian-overrides"), "/usr/share/lintian/overrides/quorate", { packager: "deb" }),
      { dst: "/usr/share/licenses/quorate", type: "dir", packager: "rpm" },
      file(join(directory, "LICENSE"), "/usr/share/licenses/quorate/LICENSE", { type: "license", packager: "rpm" }),
    ],
    scripts: {
      postinstall: join(FILES, "after-install.sh"),
      preremove: join(FILES, "before-remove.sh"),
      postremove: join(FILES, "after-remove.sh"),
    },
    overrides: {
      deb: { depends: ["libatomic1", `libc6 (>= ${GLIBC_MIN})`, "libgcc-s1 | libgcc1", "libstdc++6 (>= 8)"] },
      // Libraries are named instead of packages, whose names differ between distributions.
      rpm: {
        depends: [
          "/bin/sh",
          "coreutils",
          "grep",
          "libatomic.so.1()(64bit)",
          `libc.so.6(GLIBC_${GLIBC_MIN})(64bit)`,
          "libstdc++.so.6()(64bit)",
        ],
      },
    },
    // The default build host is this machine's name.
    rpm: { buildhost: "localhost" },
  };
}

/** Files are listed one by one, because nfpm keeps the modification times of those in a "tree". */
function installed(directory: string, name: string): object {
  const [src, dst] = [join(directory, name), `${INSTALLED}/${name}`];
  const status = lstatSync(src);
  if (status.isDirectory()) return { dst, type: "dir" };
  if (status.isSymbolicLink()) return link(readlinkSync(src), dst);
  return file(src, dst, {}, status.mode & 0o100 ? 0o755 : 0o644);
}

function file(src: string, dst: string, more: { type?: string; packager?: Format } = {}, mode = 0o644): object {
  return { src, dst, file_info: { mode }, ...more };
}

function link(target: string, dst: string): object {
  return { src: target, dst, type: "symlink", file_info: { mode: 0o777 } };
}
