/**
 * Returns the files that a member may load, by their paths in dist/. The build replaces this module by one that names each
 * file as `new URL("./FILE", import.meta.url)`, the form that bundlers and Next.js's file tracing recognize (build/build.js).
 */
export function packageFiles(): Readonly<Record<string, URL>> {
  return {};
}
