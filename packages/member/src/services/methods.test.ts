/** The methods that only the gateway calls. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ERRORS, KEY_VERSIONS, PermissionType } from "@quorate/api";
import { DeleteRangeRequest, PutRequest, PutResponse, RangeRequest, RangeResponse } from "@quorate/api/messages";
import { AuthClient, callWith } from "../testing/auth-client.ts";
import type { FakeCall } from "../testing/fake-call.ts";
import { SimulatedMember } from "../testing/simulated-member.ts";
import { gatewayMethods } from "./methods.ts";

const PUT = "/etcdserverpb.KV/Put";
const key = Buffer.from("k");

function ask(member: SimulatedMember, path: string, bytes: Uint8Array, token: string | null = null): FakeCall {
  const method = new Map(gatewayMethods(member.member)).get(path)!;
  assert.ok(method.kind === "unary");
  const call = callWith(path, token);
  method.handle(call, Buffer.from(bytes), 0, bytes.length);
  member.settle();
  return call;
}

test("a key's versions are listed newest first, including its deletion, and an invalid request gets an error", async () => {
  const member = await SimulatedMember.serving();
  for (let i = 0; i < 2; i++) member.send(PUT, PutRequest, { key });
  member.send("/etcdserverpb.KV/DeleteRange", DeleteRangeRequest, { key });
  member.settle();
  const { kvs, more } = RangeResponse.decode(
    ask(member, KEY_VERSIONS, RangeRequest.encode({ key, limit: 2 })).messages[0]!,
  );
  assert.deepEqual([kvs.map(({ modRevision, version }) => `${modRevision} ${version}`), more], [["4 0", "3 2"], true]);
  assert.equal(ask(member, KEY_VERSIONS, RangeRequest.encode({ limit: 1 })).status?.message, ERRORS.EmptyKey.message);
  assert.equal(ask(member, KEY_VERSIONS, Uint8Array.of(0x0a, 0x05)).status?.code, 13);
});

test("only a user who may read a key learns its versions, and whether a put has created it", async () => {
  const member = await SimulatedMember.serving();
  const root = new AuthClient(member);
  root.add("ann");
  root.addRole("writer", [{ key: "a", rangeEnd: "z", permType: PermissionType.WRITE }]);
  root.grant("ann", "writer");
  root.enable();
  const ann = root.logIn("ann");
  const isToldCreated = (name: string, token: string | null): boolean => {
    const { messages } = ask(member, PUT, PutRequest.encode({ key: Buffer.from(name) }), token);
    return PutResponse.decode(messages[0]!).prevKv !== undefined;
  };
  assert.deepEqual(
    [isToldCreated("k", root.token), isToldCreated("k", root.token), isToldCreated("l", ann)],
    [true, false, false],
  );
  const denied = [
    ask(member, KEY_VERSIONS, RangeRequest.encode({ key }), ann),
    ask(member, PUT, PutRequest.encode({ key: Buffer.from("z") }), ann),
  ];
  for (const { status } of denied) assert.equal(status?.message, ERRORS.PermissionDenied.message);
});
