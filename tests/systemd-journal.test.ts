/** Log lines in systemd's journal, as its socket receives them. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { openJournal } from "../packages/host/src/log/outputs.ts";
import { NotifySocket } from "./harness/notify-socket.ts";

test("the journal receives lines in etcd's format, and lines that it rejects go to a fallback", async () => {
  const directory = mkdtempSync(join(tmpdir(), "quorate-test-"));
  const path = join(directory, "journal");
  const journal = new NotifySocket(path);
  try {
    const refused: string[] = [];
    const write = await openJournal(path, (line) => refused.push(line));
    write('{"level":"warn"}\n', "warn", "member/member.ts");
    const tooLong = "x".repeat(4_000_000);
    write(tooLong, "info", "server");
    journal.read();
    const length = "\x11\0\0\0\0\0\0\0";
    const entry = `PRIORITY=4\nMESSAGE\n${length}{"level":"warn"}\n\nPACKAGE=member\nSYSLOG_IDENTIFIER=quorate\n`;
    assert.deepEqual(journal.messages, [entry]);
    rmSync(path);
    write("gone", "info", "server");
    assert.deepEqual(refused, [tooLong, "gone"]);
  } finally {
    journal.close();
    rmSync(directory, { recursive: true });
  }
});
