import assert from "node:assert/strict";
import { describe, it } from "node:test";
import {
  type FieldTree,
  type ManagedFields,
  managersToWrite,
  restoredManagers,
  UNDO_MANAGER,
} from "./managed-fields.ts";

function entry(manager: string, data: FieldTree, more: ManagedFields = {}): ManagedFields {
  return { manager, operation: "Update", apiVersion: "v1", fieldsV1: { "f:data": data }, ...more };
}

const A = { "f:a": {} };
const B = { "f:b": {} };
const STATUS = { subresource: "status" };

describe("the restored managers", () => {
  it("own what they owned, alone or together, also fields that are never stored", () => {
    const old = [
      entry("helm", { ".": {}, ...A, "f:unstored": {} }, { operation: "Apply" }),
      entry("kubectl", { ...A, ...B }),
    ];
    assert.deepEqual(restoredManagers(old, [entry(UNDO_MANAGER, { ".": {}, ...A, ...B })]), old);
  });

  it("do not get what another manager has written since", () => {
    const present = [entry(UNDO_MANAGER, A), entry("edit", B)];
    assert.deepEqual(restoredManagers([entry("helm", { ...A, ...B })], present), [entry("edit", B), entry("helm", A)]);
  });

  it("have one entry each, with the fields that they have kept and those that were reverted", () => {
    const old = [entry("helm", { ...A, ...B })];
    assert.deepEqual(restoredManagers(old, [entry("helm", B), entry(UNDO_MANAGER, A)]), old);
  });

  it("are those of the present status, and never the undo's own", () => {
    const old = [entry("old", A, STATUS), entry(UNDO_MANAGER, A)];
    const present = [entry("new", B, STATUS), entry(UNDO_MANAGER, A)];
    assert.deepEqual(restoredManagers(old, present), [present[0]]);
    assert.deepEqual(managersToWrite(old, present), [present[0]]);
  });

  it("are one empty entry if there were none, which clears the list", () => {
    assert.deepEqual(restoredManagers([], [entry(UNDO_MANAGER, A)]), [{}]);
    assert.deepEqual(managersToWrite([], [entry("helm", A)]), [{}]);
  });

  it("may have a field that is named __proto__", () => {
    const old = [entry("helm", JSON.parse('{"__proto__":{"f:a":{}}}'))];
    assert.equal(JSON.stringify(restoredManagers(old, [])), JSON.stringify(old));
  });
});
