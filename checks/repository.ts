/** The repository's files as the rules read them, and the findings that rules report. */
import { execFileSync } from "node:child_process";
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { type SourceText, sourceText } from "./source-text.ts";

/** One violation of a rule. */
export interface Finding {
  readonly path: string;
  /** The one-based line number. */
  readonly line: number;
  /** What is wrong and what to do about it, in one line. */
  readonly advice: string;
}

export type Rule = (repository: Repository) => Iterable<Finding>;

/** The files whose contents the rules read. Of all other files, only the paths are known. */
const READ = /\.(tsx?|[cm]?js|md|json|sh|ya?ml|html)$|(^|\/)(Dockerfile|NOTES\.txt|\.ci\/run)$/;

export class Repository {
  /** The paths of all files, relative to the root. */
  readonly paths: readonly string[];
  readonly #texts: ReadonlyMap<string, string>;
  readonly #sources: Map<string, SourceText> = new Map();

  /** `texts` holds each file's text by its path. */
  constructor(texts: ReadonlyMap<string, string>) {
    this.#texts = texts;
    this.paths = [...texts.keys()];
  }

  /** Reads the files that git tracks below `root`, and new ones that it does not ignore. Throws without git. */
  static read(root: string): Repository {
    const list = ["ls-files", "-z", "--cached", "--others", "--exclude-standard"];
    const paths = execFileSync("git", list, { cwd: root, encoding: "utf8", maxBuffer: 64 * 1024 * 1024 }).split("\0");
    const texts = new Map<string, string>();
    for (const path of paths) {
      const file = join(root, path);
      if (path !== "" && existsSync(file)) texts.set(path, READ.test(path) ? readFileSync(file, "utf8") : "");
    }
    return new Repository(texts);
  }

  /** The paths that end in `extension`, such as `.ts`. */
  endingIn(extension: string): readonly string[] {
    return this.paths.filter((path) => path.endsWith(extension));
  }

  /** The file's text, or undefined if there is no such file. */
  text(path: string): string | undefined {
    return this.#texts.get(path);
  }

  /** The code and the comments of a TypeScript file, which must exist. */
  source(path: string): SourceText {
    let source = this.#sources.get(path);
    if (source === undefined) {
      source = sourceText(this.#texts.get(path) ?? "");
      this.#sources.set(path, source);
    }
    return source;
  }
}

/** Returns a finding for offset `index` in the text of the file at `path`. */
export function findingAt(path: string, text: string, index: number, advice: string): Finding {
  return { path, line: text.slice(0, index).split("\n").length, advice };
}

/** Returns true if a TypeScript file is used only by tests and benchmarks. */
export function isTestFile(path: string): boolean {
  return /\.test\.ts$|(^|\/)(testing|tests|bench|scenarios|conformance|interop)\//.test(path);
}
