/** Results are printed as etcd's tools print them. */

import assert from "node:assert/strict";
import { test } from "node:test";
import { sizeText } from "@quorate/platform/formats";
import { Printer, rowResult } from "./result-printer.ts";

function printed(format: string): string {
  let text = "";
  const cells = { hash: "cb16a71e", "total keys": "7" };
  const printer = new Printer(format, false, (bytes) => {
    text += Buffer.from(bytes);
  });
  printer.print(rowResult(cells, { Hash: 3407259422, Keys: 7 }, { hash: 3407259422, totalKey: 7 }));
  return text;
}

test("a result can be printed in every output format", () => {
  assert.equal(printed("simple"), "cb16a71e, 7\n");
  assert.equal(printed("fields"), '"Hash" : 3407259422\n"Keys" : 7\n');
  assert.equal(printed("json"), '{"hash":3407259422,"totalKey":7}\n');
  const table = [
    "┌──────────┬────────────┐",
    "│   HASH   │ TOTAL KEYS │",
    "├──────────┼────────────┤",
    "│ cb16a71e │          7 │",
    "└──────────┴────────────┘",
    "",
  ];
  assert.equal(printed("table"), table.join("\n"));
  assert.throws(() => printed("protobuf"), { code: 4, message: "protobuf not supported as output format" });
  assert.throws(() => printed("xml"), { code: 4, message: "unsupported output format" });
});

test("sizes are formatted as in etcd's tools", () => {
  const said: [number, string][] = [
    [0, "0 B"],
    [9, "9 B"],
    [10, "10 B"],
    [999, "999 B"],
    [1000, "1.0 kB"],
    [8192, "8.2 kB"],
    [20_480, "20 kB"],
    [24_500, "24 kB"],
    [25_500, "26 kB"],
    [999_960, "1000 kB"],
    [1_000_000, "1.0 MB"],
    [75_177_984, "75 MB"],
    [2_147_483_648, "2.1 GB"],
  ];
  for (const [bytes, text] of said) assert.equal(sizeText(bytes), text);
});
