/** Makes a Node process under like-macos.sh behave as on macOS, as far as that can be done from JavaScript. */
const fs = require("node:fs");
const Module = require("node:module");
const net = require("node:net");
const os = require("node:os");
const { join } = require("node:path");

const MODULES = join(__dirname, "../../node_modules");
const SELF = "/var/lib/linux/proc/self";

Object.defineProperty(process, "platform", { value: "darwin" });
os.platform = () => "darwin";
process.env.ESBUILD_BINARY_PATH = join(MODULES, `@esbuild/linux-${process.arch}/bin/esbuild`);

// Node has system calls for these on macOS, and reads /proc on Linux.
process.execPath = fs.readlinkSync(`${SELF}/exe`);
const rss = () => 4096 * Number(fs.readFileSync(`${SELF}/statm`, "latin1").split(" ")[1]);
process.memoryUsage = () => {
  const heap = require("node:v8").getHeapStatistics();
  const external = heap.external_memory;
  return {
    rss: rss(),
    heapTotal: heap.total_heap_size,
    heapUsed: heap.used_heap_size,
    external,
    arrayBuffers: external,
  };
};
process.memoryUsage.rss = rss;

// open(O_EXLOCK | O_NONBLOCK) takes a lock that belongs to the open file and excludes fcntl locks, as Linux's F_OFD_SETLK does.
const [O_EXLOCK, F_OFD_SETLK, F_WRLCK] = [0x20, 37, 1];
const { openSync } = fs;
fs.openSync = (path, flags, mode) => {
  if (typeof flags !== "number" || (flags & O_EXLOCK) === 0) return openSync(path, flags, mode);
  const descriptor = openSync(path, flags & ~O_EXLOCK, mode);
  const { libc } = require("../../packages/host/src/system/libc.ts");
  const { fcntl } = libc({ fcntl: { arguments: ["int32", "int32", "pointer"], return: "int32" } });
  if (fcntl(descriptor, F_OFD_SETLK, new Int16Array(32).fill(F_WRLCK, 0, 1)) === 0) return descriptor;
  fs.closeSync(descriptor);
  throw Object.assign(new Error(`EAGAIN: resource temporarily unavailable, open '${path}'`), { code: "EAGAIN" });
};

// The keychain does not follow SSL_CERT_FILE.
const tls = require("node:tls");
const { getCACertificates } = tls;
tls.getCACertificates = (type) => (type === "system" ? tls.rootCertificates.slice(0, 1) : getCACertificates(type));

// There are no abstract sockets, and a socket's path has 104 bytes with its final zero.
for (const [prototype, method] of [
  [net.Server.prototype, "listen"],
  [net.Socket.prototype, "connect"],
]) {
  const original = prototype[method];
  prototype[method] = function (...args) {
    const [first] = args.flat();
    const path = String((typeof first === "string" ? first : first?.path) ?? "");
    if (!path.startsWith("\0") && Buffer.byteLength(path) < 104) return original.apply(this, args);
    throw new Error(`macOS cannot ${method} at ${JSON.stringify(path)}`);
  };
}

Module.syncBuiltinESMExports();
