/**
 * Runs one of this program's JavaScript bundles, and caches the code that V8 compiles from it for the next run. Node's
 * built-in compile cache is not enough. It holds only the code that is compiled before a file runs, which excludes
 * almost all functions.
 *
 * The cache is stored in the installation directory, or else in NODE_COMPILE_CACHE. A shared directory is not used,
 * because other users could write to it.
 *
 * V8 barely validates cached code, and crashes on corrupt data. There are three safeguards:
 * - A cache file is renamed into place only after an fsync.
 * - The file's name identifies the builds that the file belongs to.
 * - The file ends with a checksum over the compiled code and the bundle's source.
 */
import type { Script as VmScript } from "node:vm";

// Built-in modules are not loaded with `import`, because an ES import loads all of a module's lazy exports: for node:fs
// that includes promises, streams and node:readline.
const { accessSync, constants, mkdirSync, readdirSync, readFileSync, renameSync, rmSync, statSync, writeFileSync } =
  process.getBuiltinModule("node:fs");
const { createRequire } = process.getBuiltinModule("node:module");
const { basename, join } = process.getBuiltinModule("node:path");
const { pathToFileURL } = process.getBuiltinModule("node:url");
const { Script } = process.getBuiltinModule("node:vm");

const CHECKSUM_BYTES = 4;
/**
 * The maximum number of cache files per bundle, for different sources, Node versions and options. The oldest are
 * evicted.
 */
const CACHE_FILES_MAX = 8;

export interface CompiledFile<Exports> {
  readonly exports: Exports;
  /**
   * Saves the compile cache, with all functions called so far, unless a valid cache was loaded. Does nothing if the
   * cache directory is not writable.
   */
  saveCache(): void;
}

/** The bundle's replacement for `import.meta`. */
export interface ModuleMeta {
  readonly url: string;
  readonly filename: string;
  readonly dirname: string;
  /** The bundle's replacement for dynamic `import()`, to load packages that are ES modules. */
  import(name: string): Promise<unknown>;
}

/**
 * Loads and runs a bundle. `path` is a UTF-8 file that evaluates to a function of `require`, `module` and
 * {@link ModuleMeta}; its name has a content hash after the last "-". `installation` is the directory under which the
 * cache is stored. `variant` is a {@link versionTag}, for callers that can afford the time to compute one.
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

/**
 * Compiles the bundle. This is a separate function, because the caller's closures would otherwise retain the source and
 * cache buffers: 4 MB in a member process.
 */
function compile(
  path: string,
  cachePath: string | null,
): { script: VmScript; textChecksum: number; isCached: boolean } {
  const text = readFileSync(path);
  const textChecksum = cachePath === null ? 0 : process.getBuiltinModule("node:zlib").crc32(text);
  const code = cachePath === null ? null : readIfIntact(cachePath, textChecksum);
  // Decode pure ASCII source as Latin-1: the result is the same as with UTF-8, and Node decodes Latin-1 with a plain
  // copy.
  const encoding = process.getBuiltinModule("node:buffer").isAscii(text) ? "latin1" : "utf8";
  const script = new Script(text.toString(encoding), {
    filename: path,
    ...(code === null ? {} : { cachedData: code }),
  });
  return { script, textChecksum, isCached: code !== null && script.cachedDataRejected === false };
}

/**
 * Returns a tag that changes with the V8 version and with Node options that affect compiled code, such as a heap limit.
 */
export function versionTag(): string {
  return `-${process.getBuiltinModule("node:v8").cachedDataVersionTag()}`;
}

/** Returns the path of the cache file, or null if caching is disabled or impossible. */
function cachePathOf(path: string, installation: string, variant: string): string | null {
  const { NODE_DISABLE_COMPILE_CACHE, NODE_COMPILE_CACHE } = process.env;
  if (NODE_DISABLE_COMPILE_CACHE) return null;
  try {
    // Two builds of one Node version, such as musl and glibc, have incompatible caches. The size of the executable
    // distinguishes them.
    const { size } = statSync(process.execPath);
    const directory = NODE_COMPILE_CACHE || join(installation, "node_modules/.cache/quorate");
    return join(directory, `${basename(path)}-${process.version}-${process.arch}-${size}${variant}`);
  } catch {
    // Without /proc, Node does not know the path of its executable.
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

/** Writes the cache file atomically. `codeOf` is slow, so it is called only if the directory is writable. */
function writeCache(path: string, textChecksum: number, codeOf: () => Buffer): void {
  const directory = join(path, "..");
  try {
    mkdirSync(directory, { recursive: true });
    accessSync(directory, constants.W_OK);
  } catch {
    // The cache directory is not writable, because the installation belongs to another user. The program works without
    // the cache.
    return;
  }
  // The temporary name includes the thread ID, because several threads of one process may write concurrently.
  const unfinished = `${path}.${process.pid}-${process.getBuiltinModule("node:worker_threads").threadId}`;
  try {
    const code = codeOf();
    writeFileSync(unfinished, Buffer.concat([code, checksumOf(code, textChecksum)]), { flush: true });
    renameSync(unfinished, path);
    removeOldest(directory, basename(path).replace(/-[^-]*\..*/, "-"));
  } catch {
    // The cache file could not be written, most likely because the disk is full.
    rmSync(unfinished, { force: true });
  }
}

/** Evicts the oldest cache files of one bundle. `program` is the common prefix of their names. */
function removeOldest(directory: string, program: string): void {
  const cached = readdirSync(directory)
    .filter((name) => name.startsWith(program))
    .map((name) => ({ path: join(directory, name), keptMs: statSync(join(directory, name)).mtimeMs }))
    .sort((a, b) => b.keptMs - a.keptMs);
  for (const { path } of cached.slice(CACHE_FILES_MAX)) rmSync(path, { force: true });
}
