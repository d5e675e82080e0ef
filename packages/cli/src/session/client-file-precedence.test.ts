import assert from "node:assert/strict";
import { test } from "node:test";
import { chooseClientFile, endpointConflictWarning } from "./client-file-precedence.ts";

function warningFor(ETCDCTL_ENDPOINTS: string | undefined, flag?: string): string | null {
  const choice = chooseClientFile(flag, { ETCDCTL_ENDPOINTS, QUORATE_CLIENT_FILE: "a private key" });
  return endpointConflictWarning(choice, ["https://a:2379", "https://b:2379"]);
}

test("ETCDCTL_ENDPOINTS gets a warning if it has an address that the client file lacks", () => {
  for (const endpoints of ["http://c:2379", "a:2379,c:2379", "a:22379", ":2379"]) {
    assert.match(warningFor(endpoints)!, /^Warning: ETCDCTL_ENDPOINTS overrides .*QUORATE_CLIENT_FILE/);
    assert.doesNotMatch(warningFor(endpoints)!, /private key/);
  }
});

test("there is no warning if ETCDCTL_ENDPOINTS selects among the file's members, or has no effect", () => {
  for (const endpoints of [undefined, "", "b:2379", "https://b:2379/, a"]) assert.equal(warningFor(endpoints), null);
  assert.equal(warningFor("c:2379", "prod.pem"), null);
});
