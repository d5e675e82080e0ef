import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { it } from "node:test";

const read = (path: string): string => readFileSync(new URL(path, import.meta.url), "utf8");

it("the monitoring guide lists every alert of alerts.yml under its severity", () => {
  const rules = read("../../packaging/monitoring/alerts.yml").matchAll(/alert: Quorate(\w+).*?{ severity: (\w+) }/gs);
  const section = /^### Which alerts exist$.*?^#/ms.exec(read("../guides/monitoring.md"))![0];
  const listed = [...section.matchAll(/^\|.*\|(?<critical>.*)\|(?<warning>.*)\|$/gm)]
    .flatMap((row) => Object.entries(row.groups!))
    .flatMap(([severity, cell]) => [...cell.matchAll(/`(\w+)`/g)].map(([, name]) => `${name} ${severity}`));
  assert.deepEqual(listed.sort(), [...rules].map(([, name, severity]) => `${name} ${severity}`).sort());
});
