/**
 * Benchmarks compression ratio and decompression time for Kubernetes objects: per-record dictionary compression
 * compared with deflate in blocks. The results are in docs/internals/decisions/0012-revision-files.md.
 *
 *     node packages/mvcc/bench/compression.ts
 */
import { deflateRawSync, inflateRawSync } from "node:zlib";
import { Objects } from "../../../bench/load/kubernetes-objects.ts";
import { LEASES } from "../../../bench/load/lease-resource.ts";
import { PODS } from "../../../bench/load/pod-resource.ts";
import { measure, report } from "../../../bench/timing.ts";
import { Compressor, Decompressor } from "../src/storage/compression.ts";

for (const [name, resource, count] of [
  ["pods", PODS, 10_000],
  ["leases", LEASES, 200_000],
] as const) {
  const objects = new Objects(resource, count);
  const records = Array.from({ length: count }, (_, i) => Buffer.from(objects.update((i * 7919) % count).message));
  const all = Buffer.concat(records);
  const percentOf = (parts: readonly Uint8Array[]): number => (100 * Buffer.concat(parts).length) / all.length;

  const compressor = new Compressor(new Uint8Array(0));
  const compressed = records.map((record) => {
    const length = compressor.compress(record, 0, record.length);
    return length < 0 ? null : Buffer.from(compressor.output.subarray(0, length));
  });
  const decompressor = new Decompressor(compressor.dictionary);
  report(
    `${name}, each by itself`,
    percentOf([compressor.dictionary, ...compressed.map((each, i) => each ?? records[i]!)]),
    "%",
  );
  measure("  compress one", count, (i) => compressor.compress(records[i]!, 0, records[i]!.length));
  measure(
    "  decompress one",
    count,
    (i) => compressed[i] && decompressor.decompress(compressed[i], 0, compressed[i].length, records[i]!.length),
  );

  for (const blockBytes of [4096, 16_384, 65_536]) {
    const blockOf = (i: number): Buffer => all.subarray(i * blockBytes, (i + 1) * blockBytes);
    const blocks = Array.from({ length: Math.ceil(all.length / blockBytes) }, (_, i) =>
      deflateRawSync(blockOf(i), { level: 1 }),
    );
    report(`${name}, deflate at level 1 in blocks of ${blockBytes / 1024} KiB`, percentOf(blocks), "%");
    measure("  inflate one block", 1000, (i) => inflateRawSync(blocks[i]!));
  }
}
