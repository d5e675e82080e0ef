/** Encodes an export with the writer of `quorate export`. It is a bundle of its own (build.js), fetched at the first export. */

import type { Format } from "@quorate/key-files/key-file";
import { KeyFileWriter } from "@quorate/key-files/writer";
import type { KeyRecord } from "./key-calls.ts";

export { refusalOf } from "@quorate/key-files/writer";

/** `records` are sorted, and their keys begin with `prefix`. Throws a KeyFileError where `refusalOf` gives a reason. */
export function exportFileOf(format: Format, prefix: Uint8Array, records: readonly KeyRecord[]): Uint8Array {
  const writer = new KeyFileWriter(format, prefix);
  let text = writer.begin();
  for (const { key, value } of records) text += writer.entry(key.subarray(prefix.length), value);
  return new TextEncoder().encode(text + writer.end());
}
