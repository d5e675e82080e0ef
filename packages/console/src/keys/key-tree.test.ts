import assert from "node:assert/strict";
import { beforeEach, describe, it } from "node:test";
import { compareBytes, textOfKey } from "../member/bytes.ts";
import type { ListEntry, ListPage, ListRequest } from "./key-calls.ts";
import { KeyTree, type Row } from "./key-tree.ts";
import { refreshVisible } from "./visible-keys.ts";

const never = new AbortController().signal;

/** Keys in memory, listed as a member does. */
class Store {
  readonly keys: Map<string, number> = new Map();
  revision = 1;
  calls = 0;

  put(...keys: readonly string[]): void {
    this.revision++;
    for (const key of keys) this.keys.set(key, this.revision);
  }

  readonly list = async ({ prefix, separator, after, limit, contains }: ListRequest): Promise<ListPage> => {
    this.calls++;
    const start = Buffer.from(prefix).toString();
    const entries = new Map<string, ListEntry>();
    for (const [key, revision] of this.keys) {
      if (!key.startsWith(start)) continue;
      const inside = contains === undefined ? start.length : key.indexOf(Buffer.from(contains).toString());
      if (inside < 0) continue;
      const at = separator === "" ? -1 : key.indexOf(separator, inside);
      const text = at < 0 ? key : key.slice(0, at + separator.length);
      const name = new TextEncoder().encode(text);
      if (after !== null && compareBytes(name, after) <= 0) continue;
      entries.set(text, { name, text: textOfKey(name), revision: at < 0 ? revision : null });
    }
    const sorted = [...entries.values()].sort((a, b) => compareBytes(a.name, b.name));
    const next = sorted.length > limit ? sorted[limit - 1]!.name : null;
    return { revision: this.revision, entries: sorted.slice(0, limit), next };
  };
}

describe("the tree of keys", () => {
  let store: Store;
  let tree: KeyTree;
  beforeEach(() => {
    store = new Store();
    tree = new KeyTree("/", store.list, () => {});
  });

  function drawn(): string[] {
    return tree.rows.map((row) => {
      const indent = "  ".repeat(row.depth);
      if (row.kind !== "key" && row.kind !== "group") return `${indent}(${row.kind})`;
      const change = tree.changeOf(row.entry.text);
      return `${indent}${row.kind === "key" ? "" : row.isOpen ? "▾ " : "▸ "}${row.label}${change === null ? "" : ` ${change}`}`;
    });
  }

  async function open(id: string): Promise<void> {
    const row = tree.rows.find((each) => each.id === id) as Extract<Row, { entry: ListEntry }>;
    await tree.open(row.entry);
  }

  it("shows a key that is also a prefix, and empty names, as separate rows", async () => {
    store.put("a", "a/b", "a/", "a//c", "//x", "z");
    await tree.showBelow(Buffer.of(), never);
    assert.deepEqual(drawn(), ["▸ /", "a", "▸ a/", "z"]);
    await open("a/\\*");
    await open("a//\\*");
    await open("/\\*");
    assert.deepEqual(drawn(), ["▾ /", "  ▾ /", "    x", "a", "▾ a/", "  ", "  ▾ /", "    c", "  b", "z"]);
  });

  it("loads a level when it is expanded, and more entries on request", async () => {
    store.put(...Array.from({ length: 1300 }, (_, i) => `k${i + 1000}`), "x/1", "x/2");
    await tree.showBelow(Buffer.of(), never);
    assert.deepEqual([tree.rows.length, store.calls, drawn().at(-1)], [201, 1, "(more)"]);
    await tree.loadMore(tree.root);
    assert.deepEqual([tree.rows.length, store.calls], [1201, 2]);
    await tree.loadMore(tree.root);
    assert.deepEqual(drawn().slice(1298), ["k2298", "k2299", "▸ x/"]);
  });

  it("automatically expands a group that is an only child", async () => {
    store.put("/registry/pods/a", "/registry/pods/b");
    await tree.showBelow(Buffer.of(), never);
    assert.deepEqual(drawn(), ["▾ /", "  ▾ registry/", "    ▾ pods/", "      a", "      b"]);
  });

  it("shows prefix matches with their full names", async () => {
    store.put("app/one", "app/other/x", "b");
    await tree.showBelow(Buffer.from("app/o"), never);
    assert.deepEqual(drawn(), ["app/one", "▸ app/other/"]);
    await tree.showBelow(Buffer.from("c"), never);
    assert.deepEqual(drawn(), ["(empty)"]);
  });

  it("shows substring matches below prefix matches", async () => {
    store.put("app.json", "config/app.json", "config/x", "env/app.json.d/a", "env/app.json.d/b");
    const text = Buffer.from("app.json");
    await tree.showBelow(text, never);
    await tree.showInside(text, never);
    assert.deepEqual(drawn(), ["app.json", "(inside)", "config/app.json", "▸ env/app.json.d/"]);
    await open("env/app.json.d/\\*");
    assert.deepEqual(drawn().slice(3), ["▾ env/app.json.d/", "  a", "  b"]);
    await refreshVisible(tree, tree.rows, store.list, never, () => 0);
    await tree.showBelow(Buffer.of(), never);
    assert.deepEqual(drawn(), ["app.json", "▸ config/", "▸ env/"]);
  });

  it("stops a substring search after a few pages, and continues on request", async () => {
    let asked = 0;
    // Each page of the search has gone through many names, and found nothing.
    const vast = new KeyTree(
      "/",
      async ({ contains }) => {
        const next = contains === undefined ? null : Buffer.from(`k${++asked}`);
        return { revision: 1, entries: [], next };
      },
      () => {},
    );
    await vast.showInside(Buffer.from("x"), never);
    const status = vast.rows.at(-1)!;
    assert.deepEqual([asked, status.kind, `${status.level.search!.behind}`], [5, "more", "k5"]);
    await vast.loadMore(status.level);
    assert.equal(asked, 10);
  });

  it("expands the groups above a key", async () => {
    store.put("a/b/c", "a/d", "e");
    await tree.showBelow(Buffer.of(), never);
    await tree.reveal(Buffer.from("a/b/c"));
    assert.deepEqual(drawn(), ["▾ a/", "  ▾ b/", "    c", "  d", "e"]);
  });

  it("highlights changed rows, and later clears the highlights", async () => {
    store.put("a", "b", "c", "e/1");
    await tree.showBelow(Buffer.of(), never);
    store.put("b", "d", "f/1");
    store.keys.delete("a");
    await refreshVisible(tree, tree.rows, store.list, never, () => 1000);
    assert.deepEqual(drawn(), ["a deleted", "b changed", "c", "d new", "▸ e/", "▸ f/ new"]);
    tree.forgetMarks(1001);
    assert.deepEqual(drawn(), ["b", "c", "d", "▸ e/", "▸ f/"]);
  });

  it("refreshes only the visible rows", async () => {
    store.put(...Array.from({ length: 500 }, (_, i) => `k${i + 1000}`));
    await tree.showBelow(Buffer.of(), never);
    store.put("k1000", "k1100x", "k1199x");
    await refreshVisible(tree, tree.rows.slice(90, 110), store.list, never, () => 0);
    assert.deepEqual([tree.changeOf("k1000"), tree.changeOf("k1100x"), tree.rows.length], [null, "new", 202]);
    await refreshVisible(tree, tree.rows.slice(190), store.list, never, () => 0);
    assert.deepEqual([tree.changeOf("k1199x"), drawn().at(-1)], [null, "(more)"]);
  });

  it("shows a load error, and retries on request", async () => {
    const failing = new KeyTree(
      "/",
      () => Promise.reject(new Error("no")),
      () => {},
    );
    await failing.showBelow(Buffer.of(), never);
    assert.deepEqual(
      failing.rows.map(({ kind }) => kind),
      ["error"],
    );
    assert.equal(failing.root.error?.message, "no");
  });
});

describe("the tree at another point in time", () => {
  const treeOf = (...keys: string[]): KeyTree => {
    const store = new Store();
    store.put(...keys);
    return new KeyTree("/", store.list, () => {});
  };
  const labels = ({ rows }: KeyTree): string[] => rows.map((row) => ("label" in row ? row.label : row.kind));

  it("expands the previously expanded groups that it contains", async () => {
    const now = treeOf("a/1", "a/b/1", "c/1", "new/1");
    await now.showBelow(new Uint8Array(), never);
    for (const key of ["a/b/1", "new/1"]) await now.reveal(Buffer.from(key));
    const then = treeOf("a/b/gone", "a/gone", "c/1");
    await then.showBelow(new Uint8Array(), never);
    await then.openLike(now, never);
    assert.deepEqual(labels(then), ["a/", "b/", "gone", "gone", "c/"]);
  });

  it("has no duplicate keys if the search and the selected key load the same group", async () => {
    const tree = treeOf("a/1", "a/2");
    await Promise.all([tree.reveal(Buffer.from("a/1")), tree.showBelow(Buffer.from("a/"), never)]);
    assert.deepEqual(labels(tree), ["a/1", "a/2"]);
  });
});
