import assert from "node:assert/strict";
import {
  copyFileSync,
  existsSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, describe, it } from "node:test";
import { runCompiled } from "./compile-cache.ts";

describe("the compile cache", () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-kept-code-"));
  after(() => rmSync(directory, { recursive: true }));

  const keptIn = (installation: string): string => join(installation, "node_modules/.cache/quorate");

  // `npm test` sets this environment variable.
  delete process.env.NODE_COMPILE_CACHE;

  /** Runs a bundle, which must work with or without a cache, and saves its compile cache. */
  function run(name: string, installation: string): void {
    const program = join(directory, name);
    // Each bundle has a unique source, because V8 also caches compiled code in memory within this process.
    writeFileSync(
      program,
      `(function (require, module) { module.exports = (path) => require("node:path").basename(path); /* ${name} */ })`,
    );
    const { exports, saveCache: keepCode } = runCompiled<(path: string) => string>(program, installation);
    assert.equal(exports("a/b"), "b");
    keepCode();
  }

  it("is written once, and rewritten if it is corrupt or V8 rejects it", () => {
    const installation = join(directory, "new");
    const cacheDirectory = keptIn(installation);
    run("one.cjs", installation);
    const [name, ...others] = readdirSync(cacheDirectory);
    assert.deepEqual(others, []);
    const { ino, size } = statSync(join(cacheDirectory, name!));
    run("one.cjs", installation);
    assert.equal(statSync(join(cacheDirectory, name!)).ino, ino);

    const corrupt = join(cacheDirectory, name!.replace("one", "two"));
    // V8 would crash this process if it loaded this corrupt cache.
    writeFileSync(corrupt, readFileSync(join(cacheDirectory, name!)).fill(0xff, size / 2));
    run("two.cjs", installation);
    assert.notEqual(readFileSync(corrupt).at(-5), 0xff);
    const mended = statSync(corrupt).ino;
    run("two.cjs", installation);
    assert.equal(statSync(corrupt).ino, mended);

    const refused = join(cacheDirectory, name!.replace("one", "of-a-longer-text"));
    copyFileSync(join(cacheDirectory, name!), refused);
    run("of-a-longer-text.cjs", installation);
    assert.notDeepEqual(readFileSync(refused), readFileSync(join(cacheDirectory, name!)));
  });

  it("is rebuilt when the source changes, even at the same length, and old cache files are evicted", () => {
    const cacheDirectory = join(directory, "given");
    process.env.NODE_COMPILE_CACHE = cacheDirectory;
    try {
      const program = join(directory, "program-A.cjs");
      const answer = (value: number): number => {
        writeFileSync(program, `(function (require, module, here) { module.exports = () => ${value}; })`);
        const { exports, saveCache: keepCode } = runCompiled<() => number>(program, directory);
        const answered = exports();
        keepCode();
        return answered;
      };
      assert.deepEqual([answer(1), answer(2), answer(1)], [1, 2, 1]);
      assert.equal(readdirSync(cacheDirectory).length, 1);
      for (let i = 0; i < 10; i++) {
        const other = join(directory, `program-${i}.cjs`);
        writeFileSync(other, `(function (require, module, here) { module.exports = ${i}; })`);
        runCompiled<number>(other, directory).saveCache();
      }
      assert.equal(readdirSync(cacheDirectory).length, 8);
    } finally {
      delete process.env.NODE_COMPILE_CACHE;
    }
  });

  it("preserves non-ASCII strings, regular expressions and templates, with and without a cache hit", () => {
    const program = join(directory, "letters-A.cjs");
    const literals = '["µs", /^1(µ|μ)s…$/u.test("1\\u03bcs\\u2026"), `é😀`, String.raw`\\ü`]';
    writeFileSync(program, `(function (require, module) { module.exports = ${literals}; })`);
    for (let run = 0; run < 2; run++) {
      const { exports, saveCache: keepCode } = runCompiled<unknown[]>(program, join(directory, "letters"));
      assert.deepEqual(exports, ["µs", true, "é😀", "\\ü"]);
      keepCode();
    }
  });

  it("is optional if it cannot be written, and is not written if it is disabled or the Node build cannot be identified", () => {
    run("three.cjs", join(directory, "three.cjs/folder"));
    process.env.NODE_DISABLE_COMPILE_CACHE = "1";
    try {
      run("four.cjs", join(directory, "none"));
    } finally {
      delete process.env.NODE_DISABLE_COMPILE_CACHE;
    }
    const { execPath } = process;
    process.execPath = "node";
    try {
      run("five.cjs", join(directory, "none"));
    } finally {
      process.execPath = execPath;
    }
    assert.ok(!existsSync(join(directory, "none")));
  });
});
