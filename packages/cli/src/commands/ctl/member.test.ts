import assert from "node:assert/strict";
import { test } from "node:test";
import { Member } from "@quorate/api/messages";
import type { Session } from "../../session/session.ts";
import type { CtlCommand } from "../../session/session-command.ts";
import { member } from "./member.ts";

test("a member's name forges no row in a terminal, and a script gets it unchanged", async () => {
  const list = member.commands.find(({ name }) => name === "list") as CtlCommand;
  const printed: unknown[] = [];
  for (const isOutShown of [true, false]) {
    const session = {
      io: { isOutShown },
      values: { text: () => "l" },
      call: async () => ({ members: [{ ...Member.zero(), ID: 1n, name: "a\nb" }] }),
      print: (result: { simple(): string[] }) => printed.push(...result.simple()),
    };
    await list.run(session as unknown as Session, [], null);
  }
  assert.deepEqual(printed, ["1, started, a\\nb, , , false\n", "1, started, a\nb, , , false\n"]);
});
