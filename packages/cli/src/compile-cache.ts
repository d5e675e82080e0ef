/**
 * Runs a compiled file of this program, and keeps what V8 has made of it for the next run. Node's compile cache has only what is
 * compiled before a file runs, which is hardly a function, and Node 20 has none at all.
 *
 * The code is kept with the installation, because others could write to a shared directory, or where NODE_COMPILE_CACHE says. V8
 * checks little of it and ends the process over damaged code, so it gets its name only when it is on disk, the name says to which
 * builds it belongs, and a checksum of it and of the file's text follows it.
 */
import { basename, join } from "node:path";
import type { Script as VmScript } from "node:vm";

// Not imported, which would load all that these modules can offer: with node:fs its promises, streams and node:readline.
const { accessSync, constants, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } =
  process.getBuiltinModule("node:fs");
const { createRequire } = process.getBuiltinModule("node:module");
const { pathToFileURL } = process.getBuiltinModule("node:url");
const { Script } = process.getBuiltinModule("node:vm");

const CHECKSUM_BYTES = 4;
/** So many files are kept for one program, for different texts, versions of Node and options. The oldest give way. */
const CACHE_FILES_MAX = 8;

export interface CompiledFile<Exports> {
  readonly exports: Exports;
  /** Keeps the code, unless there was some. The functions that were called so far are in it. Where it cannot be written, none is kept. */
  saveCache(): void;
}

/** What a compiled file knows of itself, as an ES module does by `import.meta`. */
export interface ModuleMeta {
  readonly url: string;
  readonly filename: string;
  readonly dirname: string;
  /** For packages that are ES modules. */
  import(name: string): Promise<unknown>;
}

/**
 * `path`: a file of UTF-8 text, which is a function of `require`, `module` and {@link ModuleMeta}. Its name has a hash behind its last "-".
 * `installation`: the folder with which its code is kept. `variant`: a {@link versionTag}, where
 * looking for it is worth the time.
 */
export function runCompiled<Exports>(path: string, installation: string, variant = ""): CompiledFile<Exports> {
  const cachePath = cachePathOf(path, installation, variant);
  const { script, textChecksum, isCached } = compile(path, cachePath);
  const module = { exports: {} as Exports };
  const require = createRequire(path);
  const here: ModuleMeta = {
    url: pathToFileURL(path).href,
    filename: path,
    dirname: join(path, ".."),
    import: (name) => import(name),
  };
  script.runInThisContext()(require, module, here);
  return {
    exports: module.exports,
    saveCache() {
      if (cachePath !== null && !isCached) writeCache(cachePath, textChecksum, () => script.createCachedData());
    },
  };
}

/** A function of its own, because closures of its caller would keep the bytes of text and code in memory: 4 MB of a member. */
function compile(
  path: string,
  cachePath: string | null,
): { script: VmScript; textChecksum: number; isCached: boolean } {
  const text = readFileSync(path);
  const textChecksum = cachePath === null ? 0 : process.getBuiltinModule("node:zlib").crc32(text);
  const code = cachePath === null ? null : readIfIntact(cachePath, textChecksum);
  // Both encodings read ASCII alike, and Node decodes Latin-1 by a plain copy.
  const encoding = process.getBuiltinModule("node:buffer").isAscii(text) ? "latin1" : "utf8";
  const script = new Script(text.toString(encoding), {
    filename: path,
    ...(code === null ? {} : { cachedData: code }),
  });
  return { script, textChecksum, isCached: code !== null && script.cachedDataRejected === false };
}

/** Differs with V8's version and with those options of Node that change what V8 makes, such as a limit of its memory. */
export function versionTag(): string {
  return `-${process.getBuiltinModule("node:v8").cachedDataVersionTag()}`;
}

/** Null if none is to be kept. */
function cachePathOf(path: string, installation: string, variant: string): string | null {
  const { NODE_DISABLE_COMPILE_CACHE, NODE_COMPILE_CACHE } = process.env;
  if (NODE_DISABLE_COMPILE_CACHE) return null;
  try {
    // Two builds of one version, such as those for musl and glibc, do not understand each other's code. Their sizes tell them apart.
    const { size } = statSync(process.execPath);
    const directory = NODE_COMPILE_CACHE || join(installation, "node_modules/.cache/quorate");
    return join(directory, `${basename(path)}-${process.version}-${process.arch}-${size}${variant}`);
  } catch {
    // Where there is no /proc, Node does not know its own path.
    return null;
  }
}

function readIfIntact(path: string, textChecksum: number): Buffer | null {
  try {
    const bytes = readFileSync(path);
    const code = bytes.subarray(0, -CHECKSUM_BYTES);
    return checksumOf(code, textChecksum).equals(bytes.subarray(-CHECKSUM_BYTES)) ? code : null;
  } catch {
    return null;
  }
}

function checksumOf(code: Uint8Array, textChecksum: number): Buffer {
  const { crc32 } = process.getBuiltinModule("node:zlib");
  const checksum = Buffer.alloc(CHECKSUM_BYTES);
  checksum.writeUInt32LE(crc32(code, textChecksum));
  return checksum;
}

/** `codeOf` is called only where the file can be written, since it takes a while. */
function writeCache(path: string, textChecksum: number, codeOf: () => Buffer): void {
  const directory = join(path, "..");
  try {
    mkdirSync(directory, { recursive: true });
    accessSync(directory, constants.W_OK);
  } catch {
    // The installation belongs to another user. Everything works without kept code.
    return;
  }
  // Several threads of a process may do this at once.
  const unfinished = `${path}.${process.pid}-${process.getBuiltinModule("node:worker_threads").threadId}`;
  try {
    const code = codeOf();
    writeFileSync(unfinished, Buffer.concat([code, checksumOf(code, textChecksum)]), { flush: true });
    renameSync(unfinished, path);
    removeOldest(directory, basename(path).replace(/-[^-]*\..*/, "-"));
  } catch {
    // The disk is full.
    rmSync(unfinished, { force: true });
  }
}

/** `program`: what the names of its kept code begin with. */
function removeOldest(directory: string, program: string): void {
  const cached = readdirSync(directory)
    .filter((name) => name.startsWith(program))
    .map((name) => ({ path: join(directory, name), keptMs: statSync(join(directory, name)).mtimeMs }))
    .sort((a, b) => b.keptMs - a.keptMs);
  for (const { path } of cached.slice(CACHE_FILES_MAX)) rmSync(path, { force: true });
}
