import assert from "node:assert/strict";
import { test } from "node:test";
import { checkThreadSpace, freeAddressBytesOf } from "./address-space.ts";

const GIB = 1024 ** 3;
const UNLIMITED = "Limit                     Soft Limit           Hard Limit           Units\n";
const LIMITED = `${UNLIMITED}Max address space         8589934592           unlimited            bytes\n`;
const STATUS = "Name:\tnode\nVmPeak:\t 2097152 kB\nVmSize:\t 1048576 kB\n";
/** The memory map of a process with 39-bit addresses. */
const SMALL_MAPS = `5555550000-5558000000 r-xp 00000000 b3:02 1234 /usr/bin/node
7f00000000-7f80000000 rw-p 00000000 00:00 0
7fc0000000-7fc0021000 rw-p 00000000 00:00 0 [stack]
ffffffffff600000-ffffffffff601000 --xp 00000000 00:00 0 [vsyscall]
`;

test("free address space is the largest gap between mappings, or what a limit leaves", () => {
  assert.equal(freeAddressBytesOf({ maps: SMALL_MAPS, limits: UNLIMITED, status: STATUS }), 0x55_5555_0000);
  assert.equal(freeAddressBytesOf({ maps: SMALL_MAPS, limits: LIMITED, status: STATUS }), 7 * GIB);
  assert.equal(freeAddressBytesOf({ maps: "", limits: "", status: "" }), Number.POSITIVE_INFINITY);
});

test("a thread without enough address space fails with a hint, because V8 would abort the process", () => {
  checkThreadSpace(GIB);
  assert.throws(() => checkThreadSpace(GIB / 16), {
    code: "ENOMEM",
    message: /^no address space left: a thread needs 384 MiB, free are 64 MiB; see "ulimit -v"$/,
  });
});
