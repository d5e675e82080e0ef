/**
 * Says what each room in packages/ may import: other rooms, npm packages and Node's modules. Rooms depend downward only
 * (ARCHITECTURE.md). Below the server they compute from what they are given; files, sockets, clocks, threads and randomness reach
 * them through their constructors, as the interfaces of packages/world. biome.json denies the globals that would bypass this.
 *
 * Tests and their helpers may import anything.
 */
import { posix } from "node:path";
import { type Import, importsOf, packageOf } from "./imports.ts";
import { type Finding, findingAt, isTestFile, type Repository } from "./repository.ts";

/**
 * From the bottom up. `node:x` is one of Node's modules, `node:x{y}` only its export y, and `node:*` any of them. A row for the
 * beginning of a path holds instead of the room's for the files that it fits.
 *
 * Hashing, compressing and joining paths are computations like any other, so rooms may import them from Node.
 */
const ROOMS: Readonly<Record<string, string>> = {
  world: "node:buffer{isUtf8}",
  crc32c: "",
  protobuf: "world",
  api: "world protobuf node:buffer{isUtf8}",
  raft: "world protobuf",
  wal: "world raft node:path{posix} node:zlib{crc32}",
  "etcd-wal": "world crc32c protobuf raft node:path{posix}",
  bbolt: "world",
  mvcc: "world crc32c protobuf api bbolt node:crypto{createHash} node:zlib{crc32}",
  auth: "world protobuf api",
  lease: "world protobuf api",
  membership: "world node:crypto{createHash}",
  rpc: "world protobuf node:stream{Duplex} node:zlib{gunzipSync}",
  certificates: "node:crypto node:net{isIP}",
  // It opens no connection: it makes the handshake on sockets that it is given.
  "certificates/src/machine": "node:*",
  gateway:
    "world protobuf api rpc node:buffer{isUtf8} node:crypto{createHash} node:crypto{createHmac} node:stream{Duplex}",
  health: "",
  member:
    "world protobuf api raft wal mvcc auth lease membership health rpc node:crypto{createHash} node:crypto{createHmac}",
  lifecycle: "world wal member node:path{posix}",
  server:
    "world crc32c protobuf api raft wal etcd-wal bbolt mvcc auth lease membership health rpc certificates gateway member lifecycle bcryptjs jose koffi yaml node:*",
  // The AWS SDK is compiled into one file with these, and into no other.
  "server/src/backups/bucket":
    "@aws-sdk/client-s3 @aws-sdk/credential-provider-http @aws-sdk/credential-provider-node @aws-sdk/lib-storage @smithy/core @smithy/node-http-handler node:*",
  console: "health preact uplot",
  client: "world protobuf api rpc node:stream{Duplex}",
  "client/src/machine": "world api rpc certificates node:*",
  "etcd3-api": "world api rpc client node:events",
  sim: "world api raft wal mvcc membership member lifecycle health server node:crypto{createHash}",
  "sim/src/run.ts": "node:fs node:util",
  "local-cluster": "world server node:*",
  cli: "world api membership rpc health client local-cluster server node:*",
  library: "world membership local-cluster server node:*",
};

export function* rooms(repository: Repository): Generator<Finding> {
  for (const path of [...repository.endingIn(".ts"), ...repository.endingIn(".tsx")]) {
    const room = /^packages\/([^/]+)\/src\//.exec(path)?.[1];
    if (room === undefined || isTestFile(path)) continue;
    const files = Object.keys(ROOMS).find((row) => row.includes("/") && path.startsWith(`packages/${row}`));
    const allowed = ROOMS[files ?? room]?.split(" ") ?? [];
    for (const imported of importsOf(repository, path)) {
      const { from, index } = imported;
      const isFile = from.startsWith(".");
      const target = isFile ? posix.join(posix.dirname(path), from) : "";
      // What tests share may import anything, so it would be a way around this table.
      if (room !== "sim" && from.split("/").includes("testing")) {
        const advice = `${path} must not import ${from}: it is for tests alone`;
        yield findingAt(path, repository.text(path) ?? "", index, advice);
        continue;
      }
      // The repository's own manifest has the version.
      if (target === "package.json" || target.startsWith(`packages/${room}/`)) continue;
      if (!isFile && allowed.some((entry) => includes(entry, imported))) continue;
      const instead = isFile
        ? "import the other room's package by its name"
        : from.startsWith("node:")
          ? "pass in an interface of packages/world"
          : "let the server join the rooms";
      const advice = `${room} must not import ${from}: ${instead} (table in checks/rooms.ts)`;
      yield findingAt(path, repository.text(path) ?? "", index, advice);
    }
  }
}

/** Whether an entry of the table includes the import. */
function includes(entry: string, imported: Import): boolean {
  const [name = "", only] = entry.split(/[{}]/);
  if (name === "node:*") return imported.from.startsWith("node:");
  if (!name.startsWith("node:")) return packageOf(imported)?.replace("@quorate/", "") === name;
  return imported.from === name && (only === undefined || imported.names?.every((taken) => taken === only) === true);
}
