import assert from "node:assert/strict";
import { test } from "node:test";
import type { PeerNetworkCallbacks } from "@quorate/member";
import { Message, MessageType } from "@quorate/raft";
import type { SimNode } from "./node.ts";
import { type MessageCarrier, SimEndpoint } from "./peer-endpoint.ts";

function endpointOf(id: bigint, owner: Partial<PeerNetworkCallbacks>): SimEndpoint {
  const node = { id, process: { deliver: (run: () => void) => run() } };
  return new SimEndpoint({} as MessageCarrier, node as SimNode, owner as PeerNetworkCallbacks);
}

test("the snapshot file of a removed sender is passed to the member, which is responsible for deleting it", () => {
  const calls: string[] = [];
  const sender = endpointOf(1n, { removedFromCluster: (by) => calls.push(`removed, says ${by}`) });
  const receiver = endpointOf(2n, {
    isRemoved: (id) => id === 1n,
    receiveSnapshot: (_message, path) => calls.push(path),
  });
  receiver.receiveSnapshot(sender, new Message(MessageType.Snap, 2n, 1n), "snap/tmp1-9", () => {});
  assert.deepEqual(calls, ["removed, says 2", "snap/tmp1-9"]);
});
