import assert from "node:assert/strict";
import { test } from "node:test";
import { ServingStatus } from "@quorate/api";
import { DefragmentRequest, HealthCheckRequest, HealthCheckResponse } from "@quorate/api/messages";
import { SimulatedMember } from "../../testing/simulated-member.ts";
import { memberStatusOf } from "./member-status.ts";

const WATCH = "/grpc.health.v1.Health/Watch";

/** What a watch is told while the database is defragmented. The client of another watch has gone by then. */
async function heardDuringDefragmentation(stopsServingOnDefrag: boolean, service: string): Promise<number[]> {
  const simulated = await SimulatedMember.serving({ settings: { stopsServingOnDefrag } });
  const watch = simulated.send(WATCH, HealthCheckRequest, { service });
  const gone = simulated.send(WATCH, HealthCheckRequest, { service });
  gone.cancel();
  const defragmentation = simulated.send("/etcdserverpb.Maintenance/Defragment", DefragmentRequest, {});
  simulated.settle();
  assert.equal(defragmentation.status?.code, 0);
  assert.deepEqual([watch.isOpen, gone.messages.length], [true, 1]);
  return watch.messages.map((each) => HealthCheckResponse.decode(each).status);
}

const { SERVING, NOT_SERVING, SERVICE_UNKNOWN } = ServingStatus;

test("a member says that it serves, also while it defragments, because it does", async () => {
  assert.deepEqual(await heardDuringDefragmentation(false, ""), [SERVING]);
});

test("if so configured, a member says that it does not serve while it defragments, and then that it does", async () => {
  assert.deepEqual(await heardDuringDefragmentation(true, ""), [SERVING, NOT_SERVING, SERVING]);
  assert.deepEqual(await heardDuringDefragmentation(true, "other"), [SERVICE_UNKNOWN]);
});

test("the metrics are rendered once for all requests of a turn", async () => {
  const simulated = await SimulatedMember.serving();
  let renders = 0;
  const status = memberStatusOf(simulated.member, { render: () => `${++renders}`, checked() {} });
  assert.deepEqual([status.metricsText(), status.metricsText()], ["1", "1"]);
  simulated.runTurns();
  assert.equal(status.metricsText(), "2");
});
