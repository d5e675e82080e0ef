/** Writes and reads key files in memory. */
import type { Format } from "@quorate/key-files/key-file";
import { KeyFileWriter } from "@quorate/key-files/writer";
import { type FileEntry, readKeyFile } from "../reader.ts";

export type Pair = [key: Uint8Array, value: Uint8Array];

export function write(format: Format, pairs: readonly Pair[], prefix: Uint8Array = Buffer.from("app/")): string {
  const writer = new KeyFileWriter(format, prefix);
  return writer.begin() + pairs.map(([key, value]) => writer.entry(key, value)).join("") + writer.end();
}

export async function read(
  file: string | Buffer,
  { name = "", chunkBytes = 65_536 }: { name?: string; chunkBytes?: number } = {},
): Promise<{ entries: FileEntry[]; pairs: Pair[]; exportedPrefix: Uint8Array | null }> {
  const bytes = Buffer.from(file);
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (let at = 0; at < bytes.length; at += chunkBytes) yield bytes.subarray(at, at + chunkBytes);
  }

  const entries: FileEntry[] = [];
  const { exportedPrefix } = await readKeyFile(chunks(), { format: null, name }, (entry) => entries.push(entry));
  return { entries, pairs: entries.map(({ key, value }) => [key, value]), exportedPrefix };
}
