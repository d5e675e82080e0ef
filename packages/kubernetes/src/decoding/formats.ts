/** Recognizes the API server's storage formats by their first bytes. It needs no schema, so callers can load that later. */

export type Format = "protobuf" | "encrypted" | "cbor" | "json";

const PREFIXES: readonly (readonly [Format, string])[] = [
  ["protobuf", "k8s\0"],
  ["encrypted", "k8s:enc:"],
  // The tag 55799, which says that CBOR follows.
  ["cbor", "\xd9\xd9\xf7"],
  ["json", "{"],
];

/** Returns the format that the value begins like, or null. Other programs store JSON and CBOR too. */
export function formatOf(value: Uint8Array): Format | null {
  for (const [format, prefix] of PREFIXES) {
    if (startsWith(value, prefix)) return format;
  }
  return null;
}

/** Each character of `prefix` stands for one byte. */
function startsWith(value: Uint8Array, prefix: string): boolean {
  return [...prefix].every((character, i) => value[i] === character.charCodeAt(0));
}
