import assert from "node:assert/strict";
import { test } from "node:test";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import { turns } from "@quorate/platform/testing";
import { BCRYPT_INPUT_BYTES, decoyHash, isEmptyForBcrypt, truncatedForBcrypt } from "./passwords.ts";

test("truncation keeps all password bytes that bcrypt uses, for any character width, and little more", () => {
  for (const character of ["a", "é", "漢", "😀", "a😀"]) {
    const password = character.repeat(100_000);
    const seen = truncatedForBcrypt(password);
    assert.ok(seen.length <= BCRYPT_INPUT_BYTES + 1);
    const start = (text: string): string => Buffer.from(text).subarray(0, BCRYPT_INPUT_BYTES).toString("hex");
    assert.equal(start(seen), start(password), character);
  }
  assert.equal(truncatedForBcrypt("short"), "short");
});

test("a truncated password does not keep the huge original in memory", async () => {
  setFlagsFromString("--expose-gc");
  const collect = runInNewContext("gc") as () => void;
  const usedBytes = (): number => {
    collect();
    const { heapUsed, external } = process.memoryUsage();
    return heapUsed + external;
  };
  const before = usedBytes();
  const kept = Array.from({ length: 32 }, () => truncatedForBcrypt(Buffer.alloc(1024 * 1024, "x").toString()));
  let grownBytes = usedBytes() - before;
  // Background threads free the memory asynchronously.
  for (let count = 0; grownBytes > 8 * 1024 * 1024 && count < 1000; count++) {
    await turns();
    grownBytes = usedBytes() - before;
  }
  assert.ok(grownBytes < 8 * 1024 * 1024, `${grownBytes} bytes for ${kept.length} passwords`);
});

// covers: SA-08
test("a password whose bcrypt input is only NULs counts as empty", () => {
  for (const password of ["", "\0", "\0".repeat(71), "\0".repeat(72), `${"\0".repeat(72)}x`, "\0".repeat(1000)]) {
    assert.equal(isEmptyForBcrypt(password), true);
  }
  for (const password of ["x", "\0x", `${"\0".repeat(71)}x`, "x\0"]) assert.equal(isEmptyForBcrypt(password), false);
});

const ROOTS = Buffer.from("$2a$10$root");

function costsOf(hashKinds: ReadonlyMap<string, number>, rootsHash: Uint8Array | null = ROOTS): string[] {
  const auth = { hashKinds, passwordHashOf: () => rootsHash };
  return Array.from({ length: 1000 }, (_, i) =>
    Buffer.from(decoyHash(auth, `name ${i}`))
      .toString()
      .slice(0, 7),
  );
}

test("decoy hashes have the same cost distribution as real users, and are stable for each name", () => {
  const kinds = new Map([
    ["$2a$12$", 30],
    ["$2a$10$", 10],
  ]);
  const costs = costsOf(kinds);
  const share = costs.filter((each) => each === "$2a$12$").length / 1000;
  assert.ok(share > 0.7 && share < 0.8, `${share} of 0.75`);
  assert.deepEqual(costsOf(new Map([...kinds].reverse())), costs, "in whatever order a member came to know its users");
  assert.notDeepEqual(costsOf(kinds, Buffer.from("$2a$10$other")), costs, "nobody can foresee it");
});

test("the decoy hash is empty if no user has a password", () => {
  assert.deepEqual([...new Set(costsOf(new Map(), null))], [""]);
});
