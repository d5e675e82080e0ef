import assert from "node:assert/strict";
import { test } from "node:test";
import { readFlags } from "../command/parser.ts";
import { GLOBAL_FLAGS } from "../session/global-flags.ts";
import { undoCommand } from "./undo-command.ts";

test("the undo command has no password, private key or control character", () => {
  const pem = "-----BEGIN PRIVATE KEY-----secret";
  const { values } = readFlags(GLOBAL_FLAGS, [`--client-file=${pem}`, "--user=bob:secret"]);
  const command = undoCommand(Buffer.from("-\x1b"), 7, values, {
    QUORATE_CLIENT_FILE: pem,
    ETCDCTL_PASSWORD: "secret",
  });

  assert.doesNotMatch(command, /secret/);
  assert.ok(command.endsWith(" revert --to 7 --client-file=FILE --user=bob -- $'\\x2d\\x1b'"), command);
});
