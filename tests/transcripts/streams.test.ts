/** Each family of commands with pipes, signals, a terminal, and an endpoint that cannot be reached. */
import { test } from "node:test";
import { freePorts } from "../harness/processes.ts";
import { without } from "../harness/programs.ts";
import { TERMINAL_MASKS } from "./masks.ts";
import { Sandbox, WITHOUT_TRANSCRIPTS } from "./runner.ts";

test("pipes.txt", { skip: WITHOUT_TRANSCRIPTS }, async () => {
  await using sandbox = await Sandbox.create();
  await sandbox.startMember();
  await sandbox.replay("pipes.txt");
});

test("signals.txt", { skip: WITHOUT_TRANSCRIPTS }, async () => {
  await using sandbox = await Sandbox.create();
  sandbox.define("PORT", `${(await freePorts()).client}`);
  await sandbox.startMember();
  await sandbox.replay("signals.txt");
});

test("terminal.txt", { skip: WITHOUT_TRANSCRIPTS || without("python3 3.10") }, async () => {
  await using sandbox = await Sandbox.create();
  await sandbox.startMember();
  await sandbox.replay("terminal.txt", TERMINAL_MASKS);
});

test("unreachable.txt", { skip: WITHOUT_TRANSCRIPTS }, async () => {
  await using sandbox = await Sandbox.create();
  await sandbox.replay("unreachable.txt");
});
