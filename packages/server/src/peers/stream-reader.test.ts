import assert from "node:assert/strict";
import { EventEmitter } from "node:events";
import { Socket } from "node:net";
import { test } from "node:test";
import { REMOVED_INTERVAL_MS } from "@quorate/host/peers/limits";
import { parseUrl } from "@quorate/membership";
import { silentLog } from "@quorate/platform";
import { ManualPlatform } from "@quorate/platform/simulated";
import { StreamReader } from "./stream-reader.ts";
import type { PeerLink, TransportDeps } from "./transport-deps.ts";

/** Rejects a reader's first dial with status 410, and returns how often it has dialed once the retry is due. */
function dialsAfterRemoval(onRejected: (reader: StreamReader) => void): number {
  const platform = new ManualPlatform();
  const requests: EventEmitter[] = [];
  const stream = () => {
    const request = Object.assign(new EventEmitter(), { socket: null, end: () => {}, destroy: () => {} });
    requests.push(request);
    return { request, answer: { leaveBody: () => {} } };
  };
  const deps = {
    clock: platform,
    timers: platform,
    log: silentLog,
    local: { memberId: 1n, clusterId: 1n, peerUrls: [], serverVersion: "3.7.1", minClusterVersion: "3.0.0" },
    timeouts: { readMs: 5000 },
    dialer: { stream },
    metrics: { receivedBytes: () => null },
    events: { streamRejected: () => onRejected(reader), removedFromCluster: () => {} },
  } as unknown as TransportDeps;
  const link = {
    id: 2n,
    deps,
    pick: () => parseUrl("http://peer.invalid:2380"),
    unreachable: () => {},
    deactivate: () => {},
  };
  const reader: StreamReader = new StreamReader("stream Message", link as unknown as PeerLink);
  platform.pass(1);
  const response = Object.assign(new EventEmitter(), { statusCode: 410, headers: {}, socket: new Socket() });
  requests[0]!.emit("response", response);
  response.emit("end");
  platform.pass(2 * REMOVED_INTERVAL_MS);
  return requests.length;
}

test("a reader dials again after status 410", () => {
  assert.equal(
    dialsAfterRemoval(() => {}),
    2,
  );
});

test("a reader that is stopped while it reports status 410 does not dial again", () => {
  assert.equal(
    dialsAfterRemoval((reader) => reader.stop()),
    1,
  );
});
