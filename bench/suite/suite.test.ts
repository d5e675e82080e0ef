import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { ROWS, throughputChart } from "../../docs/scripts/throughput-chart.ts";
import { interleaved, overlapped } from "../load/compare.ts";
import { type Benchmark, hasAllFigures, isBelow, lossOf, type Row, ratioCellOf, ratioTo } from "../load/rows.ts";
import { KINDS, type ServerKind } from "../load/servers.ts";
import { fileOf } from "./benchmark-process.ts";
import { ENTRIES, sectionNamedBy } from "./benchmarks.ts";
import { HEADLINES, SUMMARY_PAGES, summaryOf, tableOf, withFigures } from "./pages.ts";
import { SavedRun } from "./saved-run.ts";

const read = (path: string): string => readFileSync(join(import.meta.dirname, path), "utf8");

function rowOf(values: Partial<Record<ServerKind, number[]>>, benchmark: Partial<Benchmark> = {}): Row {
  const of = (kind: ServerKind) => (values[kind] ?? []).map((value) => ({ value, unit: "/s" }));
  return {
    benchmark: { name: "put", least: 2, better: "higher", ...benchmark },
    seen: { etcd: of("etcd"), before: of("before"), quorate: of("quorate") },
  };
}

test("a ratio is the median of the rounds' ratios, with the worst and the best", () => {
  const values = { etcd: [10, 20, 40], quorate: [40, 20, 80] };
  assert.deepEqual(ratioTo("etcd", rowOf(values)), { median: 2, worst: 1, best: 4 });
  assert.deepEqual(ratioTo("etcd", rowOf(values, { better: "lower" })), { median: 0.5, worst: 0.25, best: 1 });
});

test("a row is below if it misses its ratio, in any round where that counts, or its bound", () => {
  const values = { etcd: [10, 10, 10], quorate: [15, 30, 30] };
  assert.equal(isBelow(rowOf(values)), false);
  for (const condition of [{ least: 4 }, { isForEveryRound: true }, { bound: 31 }]) {
    assert.equal(isBelow(rowOf(values, condition)), true);
  }
  assert.match(tableOf([rowOf(values, { isForEveryRound: true })], ["etcd", "quorate"]), /worst round 15.0/);
});

test("a round that has measured nothing gives no row", () => {
  assert.equal(hasAllFigures(rowOf({ etcd: [1, 2], quorate: [3, 4] })), true);
  for (const value of [0, Number.NaN, Number.POSITIVE_INFINITY]) {
    assert.equal(hasAllFigures(rowOf({ etcd: [1, value], quorate: [3, 4] })), false);
  }
});

test("a row is lost only if its loss against the earlier build exceeds its spread", () => {
  const before = [100, 100, 100];
  assert.equal(lossOf(rowOf({ before, quorate: [78, 80, 82] })), "lost");
  assert.equal(lossOf(rowOf({ before, quorate: [70, 90, 95] })), "worse in every round");
  assert.equal(lossOf(rowOf({ before, quorate: [80, 90, 110] })), null);
});

test("a saved run keeps its rows, and rejects another commit", (t) => {
  const directory = mkdtempSync(join(tmpdir(), "saved-run-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const outcome = { rows: [rowOf({ quorate: [1] })], isComplete: false, fsyncMicros: 100 };
  new SavedRun(directory, { commit: "a" }).save("observers:join", outcome);
  const resumed = new SavedRun(directory, { commit: "b" });
  assert.equal(resumed.conflictWith({ commit: "b" }), 'the saved run has the commit "a", not "b"');
  assert.equal(resumed.conflictWith({ commit: "a" }), null);
  assert.deepEqual([resumed.outcomeOf("observers:join"), resumed.outcomeOf("put")], [outcome, null]);
});

test("every round measures each server once, in the reverse order of the round before", async () => {
  let count = 0;
  const seen = await interleaved(3, async (kind) => ({ kind, at: count++ }));
  const order = Object.values(seen)
    .flat()
    .sort((a, b) => a.at - b.at);
  assert.deepEqual(
    order.map(({ kind }) => kind),
    [...KINDS, ...KINDS.toReversed(), ...KINDS],
  );
});

test("a ratio whose spread includes 1 is shown as about equal", () => {
  assert.equal(ratioCellOf("etcd", rowOf({ etcd: [10, 10, 10], quorate: [9, 12, 13] })), "about equal (0.900 to 1.30)");
});

test("a measurement during which the process stood still is repeated, although it has failed", () => {
  const script = `import { execSync } from "node:child_process";
    import { unfrozen } from ${JSON.stringify(join(import.meta.dirname, "../load/freezes.ts"))};
    let count = 0;
    const freeze = () => execSync("kill -STOP $PPID; sleep 0.6; kill -CONT $PPID");
    await unfrozen(async () => ++count === 1 && freeze() && Promise.reject("it has failed")).catch(() => {});
    console.log(count);`;
  const output = execFileSync(process.execPath, ["--input-type=module", "-e", script], { encoding: "utf8" });
  assert.match(output, /^bench: the machine froze.*\n[2-5]\n$/s);
});

test("new figures replace only the text between their marks", () => {
  const pageOf = (a: string, b: string): string =>
    Object.entries({ a, b })
      .map(([name, text]) => `prose\n<!-- ${name}: written by bench/run.ts -->\n\n${text}\n\n<!-- end of figures -->\n`)
      .join("");
  assert.equal(withFigures(pageOf("old", "old"), "a", "new"), pageOf("new", "old"));
  assert.equal(withFigures(pageOf("old", "old"), "b", "new"), pageOf("old", "new"));
  assert.throws(() => withFigures(pageOf("old", "old"), "c", "new"), /lost the marks around "c"/);
});

test("overlapped measurements run one at a time, and wait together", async () => {
  const allWait = Promise.withResolvers<void>();
  let [running, waiting] = [0, 0];
  const work = async (): Promise<void> => {
    assert.equal(++running, 1);
    await new Promise(setImmediate);
    running--;
  };
  const seen = await overlapped(2, 2, async (kind, whileIdle) => {
    await work();
    if (++waiting === 2 * KINDS.length) allWait.resolve();
    await whileIdle(() => allWait.promise);
    await work();
    return kind;
  });
  assert.deepEqual(seen.quorate, ["quorate", "quorate"]);
});

test("the committed pages have a place for every table, and the chart is drawn from new figures", () => {
  const names = [...HEADLINES.map(([name]) => name), ...ROWS.map(([, name]) => name)];
  const rows = names.map((name) => rowOf({ etcd: [1000], quorate: [7654] }, { name }));
  let page = withFigures(read("../RESULTS.md"), "Circumstances", "- commit a, 2026-01-01, 5 rounds\n- 8 cores");
  for (const { name, section } of ENTRIES) {
    assert.ok(existsSync(fileOf(name)), name);
    page = withFigures(page, section, tableOf(rows, ["etcd", "quorate"]));
  }
  assert.match(throughputChart(page), /7,654 Quorate.*8 shared cores, 5 rounds/s);
  assert.match(withFigures(read("../../README.md"), "Performance", summaryOf(page, "")), /7,700\/s \| Quorate, 7.7x/);
});

test("names select a section only if they cover all of it, and nothing else", () => {
  const all = ["control-plane:one", "control-plane:three", "control-plane:silent"];
  for (const names of [["control-plane"], all])
    assert.deepEqual(
      sectionNamedBy(names)?.map(({ name }) => name),
      all,
    );
  for (const names of [[], ["put"], ["control-plane:one", "put"], [...all, "put"], [...all, "auth"]]) {
    assert.equal(sectionNamedBy(names), null);
  }
});

test("the tables of the README and the front page follow from RESULTS.md, and keep their other rows when one section changes", () => {
  const results = read("../RESULTS.md");
  for (const [page, link] of SUMMARY_PAGES) assert.ok(read(`../../${page}`).includes(summaryOf(results, link)), page);
  const table = tableOf([rowOf({ etcd: [300], quorate: [100] }, { name: HEADLINES[0]![0] })], ["etcd", "quorate"]);
  const summary = summaryOf(withFigures(results, ENTRIES[0]!.section, table), "");
  assert.ok(summary.split("\n")[2]!.endsWith("| 300/s | 100/s | etcd, 3.0x |"));
  assert.match(summary, /Memory of an empty member/);
});
