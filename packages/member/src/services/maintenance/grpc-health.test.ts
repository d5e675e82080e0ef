import assert from "node:assert/strict";
import { test } from "node:test";
import { ServingStatus } from "@quorate/api";
import { DefragmentRequest, HealthCheckRequest, HealthCheckResponse } from "@quorate/api/messages";
import { SimulatedMember } from "../../testing/simulated-member.ts";
import { memberStatusOf } from "./member-status.ts";

const WATCH = "/grpc.health.v1.Health/Watch";

/**
 * Returns the statuses that a health Watch receives during a defragmentation. Another Watch is cancelled beforehand.
 */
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

test("a member reports SERVING by default, also during a defragmentation", async () => {
  assert.deepEqual(await heardDuringDefragmentation(false, ""), [SERVING]);
});

test("if so configured, a member reports NOT_SERVING during a defragmentation, and SERVING afterwards", async () => {
  assert.deepEqual(await heardDuringDefragmentation(true, ""), [SERVING, NOT_SERVING, SERVING]);
  assert.deepEqual(await heardDuringDefragmentation(true, "other"), [SERVICE_UNKNOWN]);
});

test("the metrics are rendered once for all requests of an event-loop turn", async () => {
  const simulated = await SimulatedMember.serving();
  let renders = 0;
  const status = memberStatusOf(simulated.member, { render: () => `${++renders}`, checked() {} });
  assert.deepEqual([status.metricsText(), status.metricsText()], ["1", "1"]);
  simulated.runTurns();
  assert.equal(status.metricsText(), "2");
});
