import assert from "node:assert/strict";
import { test } from "node:test";
import { Sightings } from "@quorate/lifecycle/pki/old-clients";
import { Registry } from "@quorate/lifecycle/pki/registry";
import { NO_ROTATION, Phase } from "@quorate/lifecycle/pki/rotation";
import { type Presented, presentedOf } from "@quorate/lifecycle/pki/verdict";
import { Intervals, silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { logOldClients } from "./observer-rotation.ts";
import { RegistryController } from "./registry-controller.ts";

const origin = { fingerprint: "old", certificate: "" };
const plan = { generation: 1, certificate: "", origin, clusterId: "c", members: [], observers: [], startedAtMs: 0 };
const rotation = { plan, signature: "", crossCertificates: { old: "" }, phase: Phase.Retired, progress: {} };
const ROTATED = Registry.EMPTY.with({ rotation: { ...NO_ROTATION, rotations: { new: rotation } } });

function clientOf(name: string, ca: string): Presented {
  return presentedOf({ kind: "client", id: name, name, ca, expiresAtMs: 1e15, recordedAtMs: 0 });
}

test("an observer logs the old clients of each minute, also those whose connection is older or has closed", () => {
  const platform = new ManualPlatform();
  const connections = new Map([
    [{ remoteAddress: "10.0.0.1" }, clientOf("open", "old")],
    [{ remoteAddress: "10.0.0.2" }, clientOf("renewed", "new")],
  ]);
  const registry = {
    service: { current: ROTATED },
    gate: { connections },
    deps: { clock: platform },
    sightings: new Sightings(),
    oldClients: RegistryController.prototype.oldClients,
  } as unknown as RegistryController;
  const logged: unknown[] = [];
  const log = { ...silentLog, warn: (_message: string, fields?: object) => void logged.push(fields) };
  logOldClients({ registry, log }, new Intervals(platform));
  registry.sightings.record(ROTATED, clientOf("brief", "old"), "::ffff:10.0.0.3", 0);
  platform.pass(120_000);
  connections.clear();
  platform.pass(60_000);
  assert.deepEqual(logged, [
    { count: 2, clients: ["brief from 10.0.0.3", "open from 10.0.0.1"] },
    { count: 1, clients: ["open from 10.0.0.1"] },
  ]);
});
