/**
 * `npm run programs [-- PURPOSE…]` installs the programs of table.ts on Debian, for "tests" (the default), "platforms", "kubernetes" or "release".
 * It needs root for Debian's packages, and Go, pip, Maven and micromamba for theirs. It installs all that it can, and exits with 1 if
 * anything is still missing.
 *
 * Whatever is not installed on the system is kept in the cache by version, and linked into the cache's bin/, where the tests and the
 * release look first (packaging/tools.ts). Nothing is downloaded twice.
 */
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { CACHE } from "../../packaging/tools.ts";
import { goProgram } from "../harness/go-programs.ts";
import { cacheDirectory, type Links, PROGRAMS, type Source } from "./table.ts";

/** An emulated CPU takes seconds to decompress the kernel, so qemu gets the ELF file inside it. */
const EXTRACT_KERNEL = String.raw`offset=$(LC_ALL=C grep -aobP -m1 '\xfd7zXZ\x00' boot/vmlinuz-* | cut -d: -f1 | sed -n 1p)
  xz -dc --single-stream <(tail -c +$((offset + 1)) boot/vmlinuz-*) >vmlinux`;
const STEP_TIMEOUT_MS = 20 * 60_000;

const purposes = process.argv.length > 2 ? process.argv.slice(2) : ["tests"];
const known = new Set<string>(PROGRAMS.flatMap(([each]) => each));
if (!purposes.every((purpose) => known.has(purpose))) {
  process.stderr.write(`usage: npm run programs -- [${[...known].join("] [")}]\n`);
  process.exit(2);
}
const sources = PROGRAMS.filter(([own]) => own.some((each) => purposes.includes(each))).map(([, source]) => source);
let hasPackageLists = false;
mkdirSync(join(CACHE, "bin"), { recursive: true });
for (const source of sources) {
  try {
    install(source);
  } catch (error) {
    const reason = (error as Error).message.trim().split("\n").slice(-20).join("\n  ");
    process.stderr.write(`could not install ${titleOf(source)}:\n  ${reason}\n`);
    process.exitCode = 1;
  }
}

function install(source: Source): void {
  const cached = (links: Links, fill: (directory: string) => void): void => inCache(titleOf(source), links, fill);
  switch (source.kind) {
    case "debian": {
      const missing = source.packages.filter((name) => !isInstalled(name));
      if (missing.length === 0) return;
      process.stdout.write(`installing ${missing.join(" ")}\n`);
      apt(CACHE, "install", "-y", "--no-install-recommends", ...missing);
      return;
    }
    case "unpacked":
      cached(source.links, (directory) => unpack(directory, source.package));
      return;
    case "overlay":
      cached({}, (directory) => unpack(directory, ...source.packages));
      return;
    case "guest-kernel":
      if (process.arch !== "x64") return;
      cached({}, (directory) => {
        apt(directory, "check");
        const [, kernel] = /Depends: (\S+)/.exec(run(directory, "apt-cache", "depends", "linux-image-amd64"))!;
        unpack(directory, "busybox-static", kernel!);
        run(directory, "bash", "-ec", EXTRACT_KERNEL);
      });
      return;
    case "conda":
      cached(below("env", source.links), (directory) => {
        const channel = ["-c", "conda-forge", "--override-channels"];
        run(directory, "micromamba", "create", "-q", "-y", "-p", join(directory, "env"), ...channel, source.package);
      });
      return;
    case "go":
      cached({ [source.name]: source.name }, (directory) => buildGoProgram(directory, source));
      return;
    case "go-source":
      cached({}, (directory) => {
        // Go downloads and verifies the archive even if it is too old for the module, and only then reports an error.
        const env = { ...process.env, GOTOOLCHAIN: "local" };
        const options = { cwd: directory, env, encoding: "utf8", timeout: STEP_TIMEOUT_MS } as const;
        const { stdout, stderr } = spawnSync("go", ["mod", "download", "-json", source.package], options);
        const { Zip, Sum } = JSON.parse(stdout || "{}");
        if (Sum === undefined) throw new Error(`cannot download ${source.package}: ${stdout}${stderr}`);
        run(directory, "python3", "-m", "zipfile", "--extract", Zip, ".");
        run(directory, "mv", source.package, "source");
      });
      return;
    case "kubernetes-e2e":
      cached({ "e2e.test": "e2e.test", ginkgo: "ginkgo" }, (directory) =>
        buildKubernetesE2e(directory, source.package),
      );
      return;
    case "own-go":
      goProgram(source.name, source.sources);
      return;
    case "pypi":
      cached({}, (directory) => run(directory, "pip", "install", "--no-deps", "--target", "lib", source.package));
      return;
    case "maven":
      cached({}, (directory) => copyJars(directory, source.package));
      return;
    case "npm":
      cached(below(`node_modules/${withoutVersion(source.package)}`, source.links), (directory) => {
        const flags = ["--prefix", directory, "--ignore-scripts", "--no-audit", "--no-fund"];
        run(directory, "npm", "install", ...flags, source.package);
      });
  }
}

/** Fills a directory of the cache, unless an earlier call has finished doing so, and links its programs. */
function inCache(title: string, links: Links, fill: (directory: string) => void): void {
  const directory = cacheDirectory(title);
  const marker = join(directory, "installed");
  if (!existsSync(marker)) {
    process.stdout.write(`installing ${title}\n`);
    rmSync(directory, { recursive: true, force: true });
    mkdirSync(directory, { recursive: true });
    fill(directory);
  }
  for (const [name, path] of Object.entries(links)) {
    if (!existsSync(join(directory, path))) throw new Error(`it has no ${path}`);
    rmSync(join(CACHE, "bin", name), { force: true });
    symlinkSync(join(directory, path), join(CACHE, "bin", name));
  }
  writeFileSync(marker, "");
}

/** A module of our own is needed: etcd's go.mod replaces modules, which `go install` of a version refuses. */
function buildGoProgram(directory: string, source: Extract<Source, { kind: "go" }>): void {
  // A static program runs in any image, whichever libraries this machine's C compiler would link.
  const variables = ["CGO_ENABLED=0"];
  if (source.toolchain !== undefined) variables.push(`GOTOOLCHAIN=${source.toolchain}`);
  const go = (...args: readonly string[]): string => run(directory, "env", ...variables, "go", ...args);

  go("mod", "init", "program");
  go("get", source.package);
  go("build", "-o", source.name, withoutVersion(source.package));
}

/** Kubernetes' module takes its staging modules from directories that it lacks. Each is published, as v0.X.Y for v1.X.Y. */
function buildKubernetesE2e(directory: string, module: string): void {
  const go = (...args: readonly string[]): string => run(directory, "go", ...args);
  go("mod", "init", "program");

  const { GoMod, Version } = JSON.parse(go("list", "-m", "-json", module));
  const stagingModules = readFileSync(GoMod, "utf8").match(/\S+(?= => \.\/staging\/)/g)!;
  const replacements = stagingModules.map((name) => `-replace=${name}=${name}@${Version.replace("v1.", "v0.")}`);
  go("mod", "edit", `-require=${module}`, ...replacements);

  // The tests mostly wait, so inlining and debug information would only prolong the build.
  const flags = ["-mod=mod", "-gcflags=all=-l -dwarf=false", "-ldflags=-s -w"];
  go("test", "-c", "-vet=off", ...flags, "-o", "e2e.test", "k8s.io/kubernetes/test/e2e");
  go("build", ...flags, "-o", "ginkgo", "github.com/onsi/ginkgo/v2/ginkgo");
}

function copyJars(directory: string, artifact: string): void {
  const coordinates = (group: string, name: string, version: string): string =>
    `<groupId>${group}</groupId><artifactId>${name}</artifactId><version>${version}</version>`;
  const dependency = `<dependency>${coordinates(...(artifact.split(":") as [string, string, string]))}</dependency>`;
  const project = `<modelVersion>4.0.0</modelVersion>${coordinates("test", "program", "1")}`;
  writeFileSync(join(directory, "pom.xml"), `<project>${project}<dependencies>${dependency}</dependencies></project>`);
  run(directory, "mvn", "--quiet", "dependency:copy-dependencies", "-DoutputDirectory=lib");
}

function unpack(directory: string, ...packages: readonly string[]): void {
  apt(directory, "download", ...packages);
  for (const name of readdirSync(directory)) {
    run(directory, "dpkg-deb", "--extract", name, ".");
    rmSync(join(directory, name));
  }
}

function isInstalled(name: string): boolean {
  return /^Status: install ok installed$/m.test(
    spawnSync("dpkg-query", ["-s", name], { encoding: "utf8" }).stdout ?? "",
  );
}

function apt(directory: string, ...args: readonly string[]): void {
  if (!hasPackageLists) run(directory, "apt-get", "update", "-qq");
  hasPackageLists = true;
  run(directory, "apt-get", "-qq", ...args);
}

/** Returns what the program printed. The error of a failure has its messages. */
function run(cwd: string, program: string, ...args: readonly string[]): string {
  const env = { ...process.env, DEBIAN_FRONTEND: "noninteractive" };
  return execFileSync(program, args, { cwd, env, encoding: "utf8", stdio: "pipe", timeout: STEP_TIMEOUT_MS });
}

function titleOf(source: Source): string {
  if (source.kind === "go-source") return `the source of ${source.package}`;
  if ("toolchain" in source) return `${source.package} with ${source.toolchain}`;
  if ("package" in source) return source.package;
  if ("packages" in source) return source.packages.join(" ");
  return "name" in source ? source.name : source.kind;
}

function below(directory: string, links: Links): Links {
  return Object.fromEntries(Object.entries(links).map(([name, path]) => [name, join(directory, path)]));
}

function withoutVersion(specifier: string): string {
  return specifier.slice(0, specifier.lastIndexOf("@"));
}
