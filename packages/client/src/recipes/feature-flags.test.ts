import assert from "node:assert/strict";
import { describe, test } from "node:test";
import { CodecError } from "../errors.ts";
import { FakeStore } from "../testing/fake-store.ts";
import { featureFlags, shareOf } from "./feature-flags.ts";
import { settingCodec } from "./feature-flags-format.ts";

const DEFAULTS = { dark: false, size: 20, theme: "light" };

test("a flag has its default unless the store has a value of its type", async () => {
  const fake = new FakeStore();
  const { cluster } = fake;
  cluster.write({ "flags/dark": "true", "flags/size": '"large"', "flags/theme": "{no JSON", "flags/other": "1" });
  const flags = featureFlags(fake.store, "flags", DEFAULTS, { onInvalid() {} });
  const see = (): unknown[] => [flags.get("dark"), flags.get("size"), flags.get("theme")];
  assert.deepEqual(see(), [false, 20, "light"]);
  await fake.settle();
  assert.deepEqual(see(), [true, 20, "light"]);
  cluster.write({ "flags/size": "30", "flags/theme": '{"value":"dark"}', "flags/dark": null });
  await fake.settle();
  assert.deepEqual(see(), [false, 30, "dark"]);
  flags.close();
});

test("flags keep their values while the store is unavailable, and each change is yielded once", async () => {
  const fake = new FakeStore();
  const { cluster } = fake;
  const flags = featureFlags(fake.store, "flags", DEFAULTS);
  const heard: string[] = [];
  const loop = (async () => {
    for await (const names of flags.changes()) heard.push(...names);
  })();
  cluster.write({ "flags/dark": "true", "flags/other": "1" });
  await fake.settle();
  cluster.isDown = true;
  for (const stream of [...cluster.streams]) stream.break();
  await fake.settle(500);
  assert.equal(flags.get("dark"), true);
  assert(flags.staleness > 2000);
  cluster.isDown = false;
  cluster.write({ "flags/size": "30" });
  await fake.settle(1000);
  assert.equal(flags.get("size"), 30);
  flags.close();
  await loop;
  assert.deepEqual(heard, ["dark", "size"]);
});

describe("a process that is given another process's flag revisions", () => {
  /** Starts two processes: `flags` has watched from the start, and `late` has listed the flags after the changes. */
  async function start(...changes: Record<string, string | null>[]) {
    const fake = new FakeStore();
    const flags = featureFlags(fake.store, "flags", DEFAULTS);
    await fake.settle();
    for (const change of changes) {
      fake.cluster.write(change);
      await fake.settle();
    }
    const late = featureFlags(fake.store, "flags", DEFAULTS);
    await fake.settle();
    return { fake, flags, late };
  }

  async function settled<Result>(fake: FakeStore, result: Promise<Result>): Promise<Result> {
    await fake.settle();
    return result;
  }

  test("sees the same values whether it is ahead or lagging", async () => {
    const { fake, flags, late } = await start({ "flags/theme": '"dark"', "flags/size": "30" });
    const { revisions } = flags;
    fake.cluster.write({ "flags/theme": '"blue"', "flags/size": null });
    const later = flags.at(`${fake.cluster.revision}-${fake.cluster.revision}`);
    await fake.settle();
    const [before, after] = [await settled(fake, late.at(revisions)), await later];
    assert.deepEqual([before.get("theme"), before.get("size")], ["dark", 30]);
    assert.deepEqual([after.get("theme"), after.get("size")], ["blue", 20]);
    fake.cluster.write({ "flags/theme": '"red"' });
    await fake.settle();
    assert.deepEqual([flags.get("theme"), after.get("theme")], ["red", "blue"]);
  });

  test("sees the same values if it started after a flag was reset", async () => {
    const { fake, flags } = await start({ "flags/size": "30" });
    const { revisions } = flags;
    fake.cluster.write({ "flags/size": null });
    const late = featureFlags(fake.store, "flags", DEFAULTS);
    await fake.settle();
    assert.deepEqual([late.get("size"), (await settled(fake, late.at(revisions))).get("size")], [20, 30]);
  });

  test("sees the same values if the history before the last change is compacted", async () => {
    const { fake, flags } = await start({ "flags/size": "30" }, { other: "1" }, { other: "2" });
    // Let the replica confirm that it is up to date.
    await fake.settle(2000);
    const { revisions } = flags;
    fake.cluster.compact(fake.cluster.revision);
    fake.cluster.write({ "flags/size": "40" });
    await fake.settle();
    assert.deepEqual([flags.get("size"), (await settled(fake, flags.at(revisions))).get("size")], [40, 30]);
  });

  test("needs no request unless a flag has changed, whichever process started first", async () => {
    const { fake, flags, late } = await start(
      { "flags/theme": '"dark"', "flags/size": "30" },
      { "flags/size": null },
      { other: "1" },
    );
    // Let both replicas confirm that they are up to date; after the next write, only one does.
    await fake.settle(2000);
    const { revisions } = late;
    fake.cluster.write({ other: "2" });
    await fake.settle(2000);
    fake.cluster.isDown = true;
    for (const shown of [await flags.at(revisions), await flags.at(late.revisions), await late.at(flags.revisions)]) {
      assert.deepEqual([shown.get("theme"), shown.get("size")], ["dark", 20]);
    }
  });

  test("sees the same values again after the store is restored from a backup", async () => {
    const { fake, flags, late } = await start({ "flags/size": "30" }, { "flags/size": "40" }, { "flags/size": "50" });
    const { revisions } = flags;
    fake.cluster.restore(fake.cluster.revision - 1);
    await fake.settle(2000);
    for (const handed of [revisions, flags.revisions]) {
      assert.equal((await settled(fake, late.at(handed))).get("size"), 40);
    }
    const before = flags.revisions;
    fake.cluster.write({ "flags/size": "60" });
    await fake.settle();
    assert.deepEqual([late.get("size"), (await settled(fake, late.at(before))).get("size")], [60, 40]);
  });

  test("gets the defaults if the other process had only those, and the current flags after a compaction", async () => {
    const { fake, flags } = await start({ "flags/size": "30" });
    const { revisions } = flags;
    assert.equal((await flags.at("0-0")).get("size"), 20);
    fake.cluster.write({ "flags/size": "40" });
    fake.cluster.compact(fake.cluster.revision);
    await fake.settle();
    assert.equal((await settled(fake, flags.at(revisions))).get("size"), 40);
    for (const wrong of ["", "7-", "8-7", "-1-2", "1-1e3", "1-99999999999999999", "7"]) {
      await assert.rejects(flags.at(wrong), RangeError);
    }
  });
});

test("a rollout gives the value to a percentage of users, who keep it as the percentage grows", async () => {
  const fake = new FakeStore();
  const flags = featureFlags(fake.store, "flags", DEFAULTS);
  const users = Array.from({ length: 1000 }, (_, i) => `user-${i}`);
  let before: string[] = [];
  for (const percent of [0, 10, 50, 100]) {
    fake.cluster.write({ "flags/theme": JSON.stringify({ value: "dark", percent }) });
    await fake.settle();
    const dark = users.filter((user) => flags.get("theme", user) === "dark");
    assert(Math.abs(dark.length - percent * 10) < 50, `${dark.length} of 1000 at ${percent} %`);
    assert(before.every((user) => dark.includes(user)));
    assert.equal(flags.get("theme"), percent === 100 ? "dark" : "light");
    before = dark;
  }
  flags.close();
});

test("a user's rollout bucket is the same in every version", () => {
  assert.deepEqual(["theme/user-1", "theme/user-2", "größe/ü"].map(shareOf), [52.7, 15.69, 64.34]);
});

test("a flag takes the usual spellings and bare strings, and nothing doubtful", () => {
  const read = (initial: boolean | number | string, typed: string) =>
    settingCodec(initial).decode(Buffer.from(typed)).value;
  for (const typed of [
    "off",
    "\uFEFFFalse\r\n",
    "NO",
    "0",
    '"false"',
    "disabled",
    '{"value":"off","percent":100,"by":"ann"}',
  ]) {
    assert.equal(read(true, typed), false, typed);
  }
  for (const typed of ["on", "TRUE", "yes", "1", "enabled"]) assert.equal(read(false, typed), true, typed);
  for (const typed of ["new", "1.10", "off"]) assert.equal(read("old", `${typed}\n`), typed);
  for (const typed of ["7", "007", '"7"', "+7.0"]) assert.equal(read(1, typed), 7, typed);
  assert.equal(read("old", "null"), "old");

  for (const typed of ["of", "", "2", "[true]", '{"vaule":true}']) assert.throws(() => read(true, typed), `"${typed}"`);
  for (const typed of ["1,5", "10s", "1e999", "on"]) assert.throws(() => read(1, typed), `"${typed}"`);
  for (const typed of ['"new', "{value:new}"]) assert.throws(() => read("old", typed), `"${typed}"`);
  for (const field of ['"precent":5', '"percentage":5', '"Percent":5', '"perent":5', '"percent":500']) {
    assert.throws(() => read(false, `{"value":true,${field}}`), /percent/, field);
  }
});

test("a typo warns and flips no flag: not in a running process, a new one, or at an earlier revision", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  const fake = new FakeStore();
  const flags = featureFlags(fake.store, "flags", { dark: true });
  await fake.settle();
  for (const typed of ["off", "flase", "fasle"]) fake.cluster.write({ "flags/dark": typed });

  const reported: string[] = [];
  const late = featureFlags(fake.store, "flags", { dark: true }, { onInvalid: (_, { key }) => reported.push(key) });
  await fake.settle();
  assert.deepEqual([flags.get("dark"), late.get("dark")], [false, false]);
  assert.deepEqual(reported, ["dark"]);
  assert.equal(warn.mock.callCount(), 2);

  const { revisions } = flags;
  fake.cluster.write({ "flags/dark": null });
  await fake.settle();
  const earlier = late.at(revisions);
  await fake.settle();
  assert.deepEqual([late.get("dark"), (await earlier).get("dark")], [true, false]);
});

test("a process that cannot find a flag's last valid value says so, and has its other flags", async () => {
  const fake = new FakeStore();
  const open = () => featureFlags(fake.store, "flags", { payments: true, size: 20 }, { onInvalid() {} });
  const running = open();
  for (const typed of ["false", "flase"]) {
    fake.cluster.write({ "flags/payments": typed, "flags/size": "30" });
    await fake.settle();
  }
  fake.cluster.compact(fake.cluster.revision);

  const late = open();
  await fake.settle();
  assert.equal(running.get("payments"), false);
  for (const flags of [late, await late.at(late.revisions)]) {
    assert.throws(() => flags.get("payments"), { constructor: CodecError, message: /"payments".*set or delete it/ });
    assert.throws(() => flags.values.payments, CodecError);
    assert.deepEqual([flags.get("size"), { ...flags.values }], [30, { size: 30 }]);
  }

  fake.cluster.write({ "flags/payments": "fasle" });
  await fake.settle();
  assert.throws(() => late.get("payments"), CodecError);
  fake.cluster.write({ "flags/payments": "off" });
  await fake.settle();
  assert.equal(late.get("payments"), false);
});

test("a rollout with another field needs its percentage", () => {
  const read = (field: string) => settingCodec(false).decode(Buffer.from(`{"value":true,${field}}`));
  for (const field of ['"percentage":"5%"', '"precent":"0,5 %"', '"ratio":0.1', '"users":["ann"]', '"enabled":false']) {
    assert.throws(() => read(field), /named "percent"/, field);
  }
  assert.equal(read('"percent":5,"by":"ann"').percent, 5);
});

test("a string flag takes a bare boolean only if its default spells one", () => {
  const read = (initial: string, typed: string) => settingCodec(initial).decode(Buffer.from(typed)).value;
  for (const typed of ["true", "false"]) assert.throws(() => read("", typed), /is a string/);
  assert.deepEqual([read("true", "false"), read("", '"false"')], ["false", "false"]);
});

test("an invalid percentage reaches nobody new, and cannot be set", async () => {
  for (const percent of [Number.NaN, null, 150, -1, true, "", [50]]) {
    const fake = new FakeStore();
    const open = () => featureFlags(fake.store, "flags", DEFAULTS, { onInvalid() {} });
    const running = open();
    await fake.settle();
    for (const value of [1, 2]) fake.cluster.write({ "flags/size": JSON.stringify({ value, percent }) });

    const late = open();
    await fake.settle();
    assert.deepEqual([running.get("size", "ann"), late.get("size", "ann")], [20, 20], String(percent));
    await assert.rejects(late.set("size", { value: 1, percent: percent as number }), RangeError);
  }
});
