/**
 * Takes the place of the server's modules in the compiled program, where the server is one file whose code is kept
 * (build/build.js). Most of a start is compiling otherwise.
 */
import { join } from "node:path";
import type * as server from "@quorate/server";
import { disableV8HelperThreads } from "@quorate/server/main-thread";
import { runCompiled, versionTag } from "./compile-cache.ts";

/** The name of that file beside this one, which build.js puts here. */
declare const SERVER_FILE: string;

/**
 * Making the code stops the event loop for some tens of milliseconds, once for each installation. By now a member has called what
 * a start needs, and few clients depend on it.
 */
const SAVE_CACHE_AFTER_MS = 3000;

const { isMainThread } = process.getBuiltinModule("node:worker_threads");
const { subscribe } = process.getBuiltinModule("node:diagnostics_channel");

// In another program's process a member is a thread, and that program's main thread is none of our business.
if (isMainThread) disableV8HelperThreads();
const compiled = runCompiled<typeof server>(
  join(import.meta.dirname, SERVER_FILE),
  join(import.meta.dirname, ".."),
  versionTag(),
);

export const FLAG_BY_NAME: typeof server.FLAG_BY_NAME = compiled.exports.FLAG_BY_NAME;
export const serve: typeof server.serve = compiled.exports.serve;
export const runMemberThread: typeof server.runMemberThread = compiled.exports.runMemberThread;

subscribe(compiled.exports.SERVING, () => setTimeout(compiled.saveCache, SAVE_CACHE_AFTER_MS).unref());
