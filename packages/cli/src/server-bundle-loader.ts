/**
 * Loads the server's code in the built program, where that code is one bundle with a V8 compile cache. The build
 * (build/build.js) substitutes this file for the server's modules. Without the cache, compilation dominates the startup
 * time.
 */
import { join } from "node:path";
import { disableV8HelperThreads } from "@quorate/host/system/v8-thread-flags";
import type * as server from "@quorate/server";
import { runCompiled, versionTag } from "./compile-cache.ts";

/** The file name of the server bundle, which is in the same directory. build.js substitutes the value. */
declare const SERVER_FILE: string;

/**
 * The delay before the compile cache is saved. Saving blocks the event loop for tens of milliseconds, once per
 * installation. After this delay a member has run all of its startup code, and few clients depend on it yet.
 */
const SAVE_CACHE_AFTER_MS = 3000;

const { isMainThread } = process.getBuiltinModule("node:worker_threads");
const { subscribe } = process.getBuiltinModule("node:diagnostics_channel");

// An embedded member runs in a worker thread, and must not change the settings of the host program's main thread.
if (isMainThread) disableV8HelperThreads();
const compiled = runCompiled<typeof server>(
  join(import.meta.dirname, SERVER_FILE),
  join(import.meta.dirname, ".."),
  versionTag(),
);

export const FLAG_BY_NAME: typeof server.FLAG_BY_NAME = compiled.exports.FLAG_BY_NAME;
export const serve: typeof server.serve = compiled.exports.serve;
export const runMemberThread: typeof server.runMemberThread = compiled.exports.runMemberThread;

const saveCache = (): void => compiled.exports.withStartupFlags(compiled.saveCache);
subscribe(compiled.exports.SERVING, () => setTimeout(saveCache, SAVE_CACHE_AFTER_MS).unref());
