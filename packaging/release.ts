/**
 * `npm run release` builds the files of a release. `USAGE` has its arguments.
 *
 * Guarantees: two builds of one commit with the same tools give the same bytes (tests/platforms/release.test.ts). Every tool
 * gets the commit's time as SOURCE_DATE_EPOCH.
 */
import { execFileSync } from "node:child_process";
import { createHash } from "node:crypto";
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { parseArgs } from "node:util";
import { SBOM_FILE } from "../build/sbom.js";
import { packChart } from "./chart.ts";
import { writeImageSource } from "./image/source.ts";
import { IMAGE_REPOSITORY, writeImage } from "./image.ts";
import { installScript } from "./install-script.ts";
import { packNpmPackages } from "./npm-packages.ts";
import { PUBLICATION, VERSION } from "./publication.ts";
import { checkTag, releaseNotes } from "./release-notes.ts";
import { type Arch, layOut, pack, standaloneName } from "./standalone.ts";
import { writeSystemPackages } from "./system-packages.ts";
import { firstMissing, usePinnedTools } from "./tools.ts";

const ROOT = join(import.meta.dirname, "..");
const CHANGELOG = readFileSync(join(ROOT, "CHANGELOG.md"), "utf8");
const { repository } = PUBLICATION;

interface Build {
  /** The directory of the release's files. */
  readonly out: string;
  /** Returns the standalone directory of an architecture (standalone.ts). All parts share it, so none may change it. */
  readonly laidOut: (arch: Arch) => string;
}

interface Part {
  /** The programs that it needs on PATH. */
  readonly tools: readonly string[];
  write(build: Build): void | Promise<void>;
}

const PARTS: Readonly<Record<string, Part>> = {
  notes: text("RELEASE-NOTES.md", () => releaseNotes(CHANGELOG, VERSION, repository)),
  "install-script": text("install.sh", () => installScript(VERSION, repository)),
  npm: { tools: ["npm"], write: ({ out }) => packNpmPackages(out, PUBLICATION) },
  chart: {
    tools: ["helm"],
    write: ({ out }) => packChart(out, `${IMAGE_REPOSITORY}:${VERSION}`, commitTimeSeconds()),
  },
  "archive-x64": archive("x64"),
  "archive-arm64": archive("arm64"),

  image: { tools: ["tar", "go", "dpkg-deb"], write: ({ out, laidOut }) => writeImage(laidOut, out) },
  "image-source": { tools: ["tar"], write: ({ out }) => writeImageSource(out) },

  "packages-x64": systemPackages("x64"),
  "packages-arm64": systemPackages("arm64"),
};

const USAGE = `Usage: npm run release -- [PART...] [--out DIRECTORY] [--tag TAG]
Builds the files of a release, and publishes nothing.

  --out DIRECTORY  an empty or absent directory; default: release/, whose contents are replaced
  --tag TAG        first check that the checkout may be released under this git tag

The parts, and the programs that they need (default: all parts):
${Object.entries(PARTS)
  .map(([name, { tools }]) => `  ${name.padEnd(16)} ${tools.join(", ")}`.trimEnd())
  .join("\n")}`;

function archive(arch: Arch): Part {
  return {
    tools: ["npm", "tar"],
    write({ out, laidOut }) {
      const stem = join(out, standaloneName(arch));
      copyFileSync(join(laidOut(arch), SBOM_FILE), `${stem}.cdx.json`);
      return pack(laidOut(arch), `${stem}.tar.gz`);
    },
  };
}

function text(name: string, contents: () => string): Part {
  return { tools: [], write: ({ out }) => writeFileSync(join(out, name), contents()) };
}

function git(...args: readonly string[]): string {
  return execFileSync("git", args, { cwd: ROOT, encoding: "utf8" }).trim();
}

function commitTimeSeconds(): number {
  return Number(git("log", "-1", "--no-show-signature", "--format=%ct"));
}

function systemPackages(arch: Arch): Part {
  return { tools: ["tar", "nfpm"], write: ({ out, laidOut }) => writeSystemPackages(arch, laidOut(arch), out) };
}

async function release(names: readonly string[], out: string): Promise<void> {
  // The modes of the files that are packed must not depend on who builds.
  process.umask(0o022);
  process.env.SOURCE_DATE_EPOCH = String(commitTimeSeconds());
  execFileSync(process.execPath, [join(ROOT, "build/build.js")], { stdio: "inherit" });
  mkdirSync(out, { recursive: true });
  const scratch = mkdtempSync(join(tmpdir(), "quorate-release-"));
  const laidOut = (arch: Arch): string => {
    const directory = join(scratch, standaloneName(arch));
    if (!existsSync(directory)) layOut(arch, directory);
    return directory;
  };
  try {
    for (const name of names) {
      process.stderr.write(`Building ${name} ...\n`);
      await PARTS[name]!.write({ out, laidOut });
    }
  } finally {
    rmSync(scratch, { recursive: true, force: true });
  }
  // Written last, so that a directory with this file is complete.
  const sums = checksums(out);
  writeFileSync(join(out, "SHA256SUMS"), sums);
  process.stdout.write(sums);
  const unset = Object.entries(PUBLICATION).flatMap(([name, value]) => (value === null ? name : []));
  if (unset.length > 0) process.stderr.write(`Not set in packaging/publication.json: ${unset.join(", ")}\n`);
}

/** Returns a line for each file, in the format of `sha256sum`. */
function checksums(directory: string): string {
  const lineOf = (name: string): string => {
    const hash = createHash("sha256").update(readFileSync(join(directory, name)));
    return `${hash.digest("hex")}  ${name}\n`;
  };
  return readdirSync(directory).sort().map(lineOf).join("");
}

function refuse(reason: string): never {
  process.stderr.write(`${reason}\n`);
  process.exit(2);
}

function requireReleasable(tag: string): void {
  try {
    checkTag(tag, CHANGELOG, VERSION);
  } catch (error) {
    refuse((error as Error).message);
  }
  const changes = git("status", "--porcelain");
  if (changes !== "") refuse(`the checkout has changes that are not committed:\n${changes}`);
}

function parsedArguments(): { values: { out?: string; tag?: string; help?: boolean }; positionals: string[] } {
  const options = { out: { type: "string" }, tag: { type: "string" }, help: { type: "boolean", short: "h" } } as const;
  try {
    return parseArgs({ options, allowPositionals: true });
  } catch (error) {
    return refuse(`${(error as Error).message.split(". ")[0]}\n${USAGE}`);
  }
}

/** Refuses once, with everything that is missing and the parts that can be built without it. */
function requireTools(names: readonly string[]): void {
  const missingOf = (name: string): string[] =>
    ["git", ...PARTS[name]!.tools].filter((tool) => firstMissing([tool]) !== undefined);
  const blocked = names.filter((name) => missingOf(name).length > 0);
  if (blocked.length === 0) return;
  const others = names.filter((name) => !blocked.includes(name));
  refuse(
    [
      ...blocked.map((name) => `the part "${name}" needs ${missingOf(name).join(" and ")}, which this machine lacks`),
      "To install what is missing: npm run programs -- platforms",
      ...(others.length === 0 ? [] : [`To build the other parts: npm run release -- ${others.join(" ")}`]),
    ].join("\n"),
  );
}

const { values, positionals } = parsedArguments();
if (values.help === true) {
  console.log(USAGE);
  process.exit();
}
const names = positionals.length > 0 ? [...new Set(positionals)] : Object.keys(PARTS);
usePinnedTools();
for (const name of names)
  if (!Object.hasOwn(PARTS, name)) refuse(`a release has no part "${name}"; it has ${Object.keys(PARTS).join(", ")}`);
requireTools(names);
if (!existsSync(join(ROOT, ".git")))
  refuse("a release is built in a git checkout, because its files get the date of the commit");
if (values.tag !== undefined) requireReleasable(values.tag);
const out = resolve(values.out ?? join(ROOT, "release"));
if (values.out === undefined) rmSync(out, { recursive: true, force: true });
else if (existsSync(out) && readdirSync(out).length > 0) refuse(`${out} is not empty`);
await release(names, out);
