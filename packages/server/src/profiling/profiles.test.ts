import assert from "node:assert/strict";
import { test } from "node:test";
import { gunzipSync } from "node:zlib";
import { ManualPlatform } from "@quorate/platform/simulated";
import { Reader, WireType } from "@quorate/protobuf";
import { cpuProfile, type Frame, heapProfile, type Profile, Profiles, pprofFile } from "./profiles.ts";

test("only one CPU profile runs at a time, while heap profiles are always available", () => {
  const platform = new ManualPlatform();
  const profiles = new Profiles(platform, platform);
  const files: string[] = [];
  const done = (file: Uint8Array): void => {
    files.push(gunzipSync(file).toString("latin1"));
  };
  assert.ok(profiles.cpu(5, done));
  assert.ok(!profiles.cpu(1, done));
  profiles.heap(done);
  assert.equal(files.length, 1);
  assert.match(files[0]!, /inuse_space/);
  assert.ok(platform.fireNext(platform.nowMs + 5000));
  assert.equal(files.length, 2);
  assert.match(files[1]!, /nanoseconds/);
  assert.ok(profiles.cpu(1, done));
  platform.fireNext(platform.nowMs + 1000);
  assert.equal(files.length, 3);
});

const callFrame = (functionName: string, lineNumber = 0) => ({
  functionName,
  lineNumber,
  columnNumber: 0,
  scriptId: "1",
  url: "file:///a.js",
});

/** `inner < outer: value` for each sample. */
function shown({ samples }: Profile): string[] {
  return samples.map(({ innermost, value }) => {
    const names: string[] = [];
    for (let frame: Frame | null = innermost; frame !== null; frame = frame.caller) names.push(frame.name);
    return `${names.join(" < ")}: ${value}`;
  });
}

test("a sample's time lasts until the next sample, and idle time is not attributed", () => {
  const profile = cpuProfile(
    {
      nodes: [
        { id: 1, callFrame: callFrame("(root)"), children: [2, 4] },
        { id: 2, callFrame: callFrame("turn", 6), children: [3] },
        { id: 3, callFrame: callFrame("") },
        { id: 4, callFrame: callFrame("(idle)") },
      ],
      startTime: 1000,
      endTime: 51_000,
      samples: [2, 3, 4, 3, 2],
      timeDeltas: [5, 10, 20, 40, 80],
    },
    7,
  );
  assert.deepEqual(shown(profile), ["turn: 10000", "(anonymous) < turn: 100000"]);
  assert.deepEqual([profile.wallMs, profile.durationMs], [7, 50]);
  const { file, line } = profile.samples[0]!.innermost;
  assert.deepEqual([file, line], ["/a.js", 7]);
});

test("memory is attributed to the function that allocated it", () => {
  const head = {
    callFrame: callFrame("(root)"),
    selfSize: 0,
    id: 1,
    children: [
      {
        callFrame: callFrame("put"),
        selfSize: 0,
        id: 2,
        children: [{ callFrame: callFrame("copy"), selfSize: 512.4, id: 3, children: [] }],
      },
    ],
  };
  assert.deepEqual(shown(heapProfile({ head }, 0)), ["copy < put: 512"]);
});

/** Every field in order: its number, and its value or bytes. */
function fieldsOf(bytes: Uint8Array): [number, number | Uint8Array][] {
  const reader = new Reader();
  reader.reset(bytes, 0, bytes.length);
  const fields: [number, number | Uint8Array][] = [];
  while (reader.position < reader.end) {
    const tag = reader.tag();
    if ((tag & 7) === WireType.LengthDelimited) fields.push([tag >>> 3, Uint8Array.from(reader.bytes())]);
    else fields.push([tag >>> 3, reader.bound()]);
  }
  return fields;
}

const inside = (value: number | Uint8Array | undefined): [number, number | Uint8Array][] =>
  fieldsOf(value as Uint8Array);

test("a sample lists its stack innermost first, and each function is encoded once", () => {
  const turn: Frame = { name: "turn", file: "a.js", line: 7, caller: null };
  const put: Frame = { name: "put", file: "b.js", line: 9, caller: turn };
  const cpu = { type: "cpu", unit: "nanoseconds" };
  const file = pprofFile({
    measure: cpu,
    samples: [
      { innermost: put, value: 300 },
      { innermost: turn, value: 5 },
    ],
    period: 10,
    wallMs: 3,
    durationMs: 2,
  });
  const fields = fieldsOf(gunzipSync(file));
  const all = (number: number) => fields.filter(([each]) => each === number).map(([, value]) => value);
  const texts = all(6).map((each) => Buffer.from(each as Uint8Array).toString());
  assert.equal(texts[0], "");
  const text = (id: number | Uint8Array | undefined) => texts[id as number];

  const functions = all(5).map((each) => new Map(inside(each)));
  const told = functions.map((each) => [each.get(1), text(each.get(2)), text(each.get(4)), each.get(5)]);
  assert.deepEqual(told, [
    [1, "put", "b.js", 9],
    [2, "turn", "a.js", 7],
  ]);
  const locations = all(4).map((each) => new Map(inside(each)));
  assert.deepEqual(
    locations.map((each) => [each.get(1), new Map(inside(each.get(4))).get(1)]),
    [
      [1, 1],
      [2, 2],
    ],
  );
  const samples = all(2).map((each) => inside(each).map(([, value]) => [...(value as Uint8Array)]));
  assert.deepEqual(samples, [
    [
      [1, 2],
      [0xac, 0x02],
    ],
    [[2], [5]],
  ]);
  const [measure] = all(1).map((each) => inside(each).map(([, value]) => text(value)));
  assert.deepEqual(measure, ["cpu", "nanoseconds"]);
  assert.deepEqual([all(9), all(10), all(12)], [[3e6], [2e6], [10]]);
});
