/** The types of sbom.js, which documents these functions. */
export const SBOM_FILE: string;

export function packageSbom(manifest: object, bundled: Iterable<string>, lock: { readonly packages: object }): string;

export function archiveSbom(
  packageText: string,
  archive: {
    readonly installedVersion: (name: string) => string | null;
    readonly node: { readonly version: string; readonly binary: Uint8Array };
  },
): string;

export function renamedSbom(text: string, name: string): string;
