import assert from "node:assert/strict";
import { test } from "node:test";
import { programNameOf } from "./user-agent.ts";

test("the user agent names the calling script, and nothing else from the parent's command line", () => {
  assert.equal(programNameOf("get", "/bin/sh\0/opt/jobs/nightly.sh\0secret\0"), "quorate get (nightly.sh)");
  for (const line of ["", "-bash\0", "bash\0", "sh\0-c\0quorate get --password secret\0", "sshpass\0secret\0"]) {
    assert.equal(programNameOf("lease grant", line), "quorate lease grant");
  }
});
