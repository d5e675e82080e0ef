/** Copies of this checkout from which a package manager builds the package, without the tools that only developers need. */
import { execFileSync } from "node:child_process";
import { cpSync, globSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { pathToFileURL } from "node:url";

const ROOT = join(import.meta.dirname, "../..");
const NEEDED =
  /^(packages\/[^/]+\/((src|schema)\/.*|[^/]+\.(js|json|md|sh))|build\/.*|[^/]+\.(json|md)|LICENSE|\.gitignore)$/;

/** Copies the sources, without installed modules, to the new directory `folder`, and returns it. */
export function copyCheckout(folder: string): string {
  const names = git(ROOT, "ls-files", "--cached", "--others", "--exclude-standard", "-z").split("\0");
  for (const name of names.filter((each) => NEEDED.test(each))) {
    cpSync(join(ROOT, name), join(folder, name), { recursive: true, force: true });
  }
  for (const name of globSync("{.,packages/*}/package.json", { cwd: folder })) dropTools(join(folder, name));
  return folder;
}

/** Creates a git repository with such a copy, and returns the URL of its branch as package managers take it. */
export function gitUrlOfCopy(folder: string): string {
  copyCheckout(folder);
  git(folder, "init", "--quiet", "--initial-branch=released");
  git(folder, "add", "--all");
  git(folder, "-c", "user.name=test", "-c", "user.email=test@localhost", "commit", "--quiet", "-m", "all");
  return `git+${pathToFileURL(folder)}#released`;
}

function dropTools(path: string): void {
  const settings = JSON.parse(readFileSync(path, "utf8"));
  const { typescript } = settings.devDependencies ?? {};
  settings.devDependencies = typescript === undefined ? {} : { typescript };
  writeFileSync(path, JSON.stringify(settings));
}

function git(cwd: string, ...args: readonly string[]): string {
  return execFileSync("git", args, { cwd, encoding: "utf8", stdio: ["ignore", "pipe", "pipe"] });
}
