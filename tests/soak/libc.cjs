/** The functions of glibc's allocator that probe.cjs needs. Loading this file throws with another C library. `mallinfo2` returns a struct, which node:ffi cannot take. */
const koffi = require("koffi");

const libc = koffi.load(null);
const FIELDS = "arena ordblks smblks hblks hblkhd usmblks fsmblks uordblks fordblks keepcost".split(" ");
const mallinfo2 = libc.func("mallinfo2", koffi.struct(Object.fromEntries(FIELDS.map((name) => [name, "size_t"]))), []);
const mallocTrim = libc.func("int malloc_trim(size_t padding)");

/** Returns the bytes that all threads have allocated and not freed. Unlike RSS, that leaves out the gaps between them. */
exports.allocatedBytes = () => {
  const { uordblks, hblkhd } = mallinfo2();
  return Number(uordblks) + Number(hblkhd);
};

/** Returns the free pages to the operating system. */
exports.trim = () => mallocTrim(0);

exports.allocate = libc.func("void *malloc(size_t size)");
