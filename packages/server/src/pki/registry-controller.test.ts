import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { BuiltInCa } from "@quorate/host/pki/built-in-ca";
import { MachineClock } from "@quorate/host/system/clock";
import type { Member } from "@quorate/member";
import { silentLog } from "@quorate/platform";
import { ManualTime } from "@quorate/platform/testing";
import { RegistryController } from "./registry-controller.ts";

test("the routes can be built before the start, when a moved member already answers identity requests", (t) => {
  const directory = mkdtempSync(join(tmpdir(), "registry-controller-"));
  t.after(() => rmSync(directory, { recursive: true }));
  const clock = new MachineClock();
  new BuiltInCa(directory).create(clock);
  const controller = new RegistryController(directory, { clock, timers: new ManualTime(), log: silentLog });
  assert.equal(typeof controller.handlers({} as Member, {}).registry, "function");
});
