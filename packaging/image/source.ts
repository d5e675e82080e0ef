/**
 * The source of the image's BusyBox, glibc and GCC libraries. The GPL and LGPL are met by a download from the same place as the
 * image, so each release has an archive of it, and the image has a notice that names the archive.
 */
import { copyFileSync, mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { VERSION } from "../publication.ts";
import { pack } from "../standalone.ts";
import { debianSources, pinsOf } from "./debian-packages.ts";

/** The notice's path in the image. */
export const SOURCE_NOTICE = "usr/share/doc/quorate/SOURCES";
const ARCHIVE = `quorate-${VERSION}-image-source`;

/** Writes the archive of Debian's source packages to the directory `out`. */
export async function writeImageSource(out: string): Promise<void> {
  const scratch = mkdtempSync(join(tmpdir(), "quorate-source-"));
  try {
    mkdirSync(join(scratch, ARCHIVE));
    for (const [name, file] of debianSources()) copyFileSync(file, join(scratch, ARCHIVE, name));
    // The files are compressed already, but level 0 would not give the same bytes twice.
    await pack(join(scratch, ARCHIVE), join(out, `${ARCHIVE}.tar.gz`), 1);
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
}

/**
 * Returns the notice's text. `records` are the control files of the image's Debian packages, as `dpkg-deb --field` prints them.
 * Throws if the archive would lack the source of one.
 */
export function sourceNotice(records: readonly string[], repository: string | null): string {
  const sources = [...new Set(records.map(sourceLineOf))].sort();
  const place = repository === null ? "" : `${repository}/releases/download/v${VERSION}/`;
  return `This image contains unmodified files from Debian packages, among them BusyBox
(GPL 2) and the GNU C Library (LGPL 2.1). Their licenses are in
/usr/share/doc/*/copyright and /usr/share/common-licenses.

Their complete source, with Debian's patches and build scripts, is a file of the
same release as this image:

  ${place}${ARCHIVE}.tar.gz

It holds these source packages, which "dpkg-source --extract NAME.dsc" unpacks,
and which Debian keeps too:

${sources.join("\n")}

If the file is missing, open an issue at ${repository ?? "the site that hosts Quorate's repository"}.
`;
}

/** `Source` is absent if the source has the package's name, and has a version only if that differs, as after a rebuild. */
function sourceLineOf(record: string): string {
  const field = (name: string): string | undefined => new RegExp(`^${name}: (.*)$`, "m").exec(record)?.[1];
  const [name, version = field("Version")!] = (field("Source") ?? field("Package")!).split(/ \(|\)/);
  // The names of files omit a version's epoch.
  const file = `${name}_${version.replace(/^\d+:/, "")}.dsc`;
  if (!(file in pinsOf("source"))) throw new Error(`debian-packages.json pins no ${file}`);
  return `  ${name} ${version}\n    https://snapshot.debian.org/package/${name}/${encodeURIComponent(version)}/`;
}
