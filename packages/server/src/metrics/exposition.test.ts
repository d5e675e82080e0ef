import assert from "node:assert/strict";
import { test } from "node:test";
import { exponentialBounds } from "../../../member/src/counters/instruments.ts";
import { MetricsRegistry } from "./exposition.ts";

test("families are rendered in name order with HELP and TYPE", () => {
  const registry = new MetricsRegistry();
  registry.collect(() => ({ gauge: { b: ["Sampled.", 2.5] } }));
  registry.counter("a_total", "Counted.", { code: 'x"\\\n' }).add(3);
  assert.equal(
    registry.render(),
    '# HELP a_total Counted.\n# TYPE a_total counter\na_total{code="x\\"\\\\\\n"} 3\n' +
      "# HELP b Sampled.\n# TYPE b gauge\nb 2.5\n",
  );
});

test("a sampled family renders its current series, and nothing if it has none", () => {
  const registry = new MetricsRegistry();
  let of: readonly string[] = ["a", "b"];
  registry.collect(() => ({ gauge: { g: ["G.", of.map((name, i) => [{ name }, i])] } }));
  assert.equal(registry.render(), '# HELP g G.\n# TYPE g gauge\ng{name="a"} 0\ng{name="b"} 1\n');
  of = [];
  assert.equal(registry.render(), "");
});

test("a histogram's buckets are cumulative and include their bound", () => {
  const registry = new MetricsRegistry();
  const histogram = registry.histogram("h", "H.", [1, 2], { k: "v" });
  for (const value of [0.5, 1, 1.5, 9]) histogram.observe(value);
  assert.equal(
    registry.render(),
    '# HELP h H.\n# TYPE h histogram\nh_bucket{k="v",le="1"} 2\nh_bucket{k="v",le="2"} 3\n' +
      'h_bucket{k="v",le="+Inf"} 4\nh_sum{k="v"} 12\nh_count{k="v"} 4\n',
  );
});

test("labels are in the order of their names, and numbers are written as Go does", () => {
  const registry = new MetricsRegistry();
  registry.histogram("h", "H.", [524288, 1048576], { b: "2", a: "1" }).observe(1);
  registry.collect(() => ({ gauge: { i: ["I.", 2 ** 31], n: ["N.", Number.POSITIVE_INFINITY] } }));
  const text = registry.render();
  assert.match(text, /^h_bucket\{a="1",b="2",le="524288"\} 1\nh_bucket\{a="1",b="2",le="1.048576e\+06"\} 1$/m);
  assert.match(text, /^i 2.147483648e\+09$/m);
  assert.match(text, /^n \+Inf$/m);
});

test("a summary renders the quantiles, the sum and the count", () => {
  const registry = new MetricsRegistry();
  registry.collect(() => ({ summary: { s: ["S.", { quantiles: [[0.5, 2]], sum: 6, count: 3 }] } }));
  assert.equal(registry.render(), '# HELP s S.\n# TYPE s summary\ns{quantile="0.5"} 2\ns_sum 6\ns_count 3\n');
});

test("exponential bounds start at the first and grow by the factor", () => {
  assert.deepEqual(exponentialBounds(1, 2, 4), [1, 2, 4, 8]);
});
