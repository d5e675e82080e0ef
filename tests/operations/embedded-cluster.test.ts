/** Runs the program of docs/guides/embedded-cluster.md verbatim on three machines. */
import assert from "node:assert/strict";
import { existsSync, mkdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import { withoutNamespaces } from "../harness/network.ts";
import { libraryModule, NODE, RunningCommand, until } from "../harness/processes.ts";
import { stepsOf } from "../manual/page.ts";
import { type Machine, Machines, READY } from "./simulated-machines.ts";

const ROOT = join(import.meta.dirname, "../..");
const IS_COMPILED = libraryModule("index").endsWith(".js");
const MODULES = {
  quorate: libraryModule("index"),
  "quorate/client": join(ROOT, IS_COMPILED ? "dist/client/index.js" : "packages/client/src/index.ts"),
  "quorate/client/recipes": join(ROOT, IS_COMPILED ? "dist/client/recipes.js" : "packages/client/src/recipes/index.ts"),
};
const skip = withoutNamespaces();
const PAGE = stepsOf(readFileSync(join(ROOT, "docs/guides/embedded-cluster.md"), "utf8"));
const APPLICATION = PAGE.find((step) => step.kind === "file")!.text;

function launch(machine: Machine, text: string, variables: Readonly<Record<string, string>>): RunningCommand {
  const program = text.replaceAll(
    /"(quorate[/\w]*)"/g,
    (_, name: keyof typeof MODULES) => `"${pathToFileURL(MODULES[name])}"`,
  );
  mkdirSync(machine.directory, { recursive: true });
  writeFileSync(join(machine.directory, "app.mjs"), program);
  const env = { ...process.env, ADDRESS: machine.address, ...variables };
  return new RunningCommand(...machine.host.command(NODE, ["app.mjs"]), { cwd: machine.directory, env });
}

test("three replicas have one leader and run the nightly job once, even when one is killed and replaced", {
  skip,
}, async (t) => {
  const machines = new Machines();
  const all = [await machines.add(), await machines.add(), await machines.add()];
  const variables = { JOIN: all.map(({ address }) => address).join(), JOIN_SECRET: "a secret of the tests alone" };
  const copies = all.map((machine) => launch(machine, APPLICATION, variables));
  t.after(async () => {
    await Promise.all(copies.map((copy) => copy.stop()));
    await machines.dispose();
  });
  const saying = (line: string): RunningCommand[] => copies.filter(({ printed }) => printed.includes(line));

  for (const copy of copies) await copy.untilLineStartsWith("ready for the next night");
  const leader = await until("one leads", () => saying("this copy leads")[0]);
  assert.equal(saying("this copy leads").length, 1);

  await leader.stop("SIGKILL");
  const machine = all[copies.indexOf(leader)]!;
  rmSync(machine.directory, { recursive: true });
  const successor = launch(machine, APPLICATION, variables);
  copies.push(successor);
  await successor.untilLineStartsWith("ready for the next night");
  await until("another leads", () => saying("this copy leads").length === 2);
  assert.equal(saying("this copy does the nightly job").length, 1);
  assert.equal((await successor.stop("SIGTERM")).code, 0, successor.output);
});

test("a replica exits cleanly on a signal, before its member runs and while it waits for its peers", {
  skip,
}, async (t) => {
  const machines = new Machines();
  t.after(() => machines.dispose());
  const machine = await machines.add();
  const variables = { JOIN: machine.address, JOIN_SECRET: "a secret of the tests alone" };
  for (const signal of ["SIGTERM", "SIGINT"] as const) {
    const early = APPLICATION.replace("const member =", `process.kill(process.pid, "${signal}");\n$&`);
    using starting = launch(machine, early, variables);
    assert.equal((await starting.end()).code, 0, starting.output);

    using waiting = launch(machine, APPLICATION, variables);
    await waiting.until("it waits", () => waiting.output.includes("waits to become a member"));
    assert.equal((await waiting.stop(signal)).code, 0, waiting.output);
  }
});

const INVITED = `
  import { startMember } from "quorate";
  import { connect } from "quorate/client";
  const { ADDRESS: address, JOIN: join } = process.env;
  const aborting = new AbortController();
  const log = ({ message }) => message.includes("waits to become a member") && aborting.abort(new Error("given up"));
  const alone = { address, join: address, joinSecret: "a secret of the tests alone", log, signal: aborting.signal };
  await startMember(alone).catch(({ message }) => console.log(message));

  const member = await startMember({ address, join });
  const store = connect(member.localUrl, { discover: false });
  await store.put("greeting", "hello");
  await store.close();
  await member.close();
  console.log(member.dataDir);
`;

test("a program stops waiting for other members, joins with a join token, and keeps its data", { skip }, async (t) => {
  const machines = new Machines();
  t.after(() => machines.dispose());
  const [first, second] = [await machines.add(), await machines.add()];
  await first.serve(["--address", first.address]).untilLogged(READY);
  using program = launch(second, INVITED, { JOIN: first.token() });
  const directory = join(second.directory, `${second.address}.etcd`);
  assert.deepEqual(await program.end(), { code: 0, stdout: `given up\n${directory}\n`, stderr: "" });
  assert.ok(existsSync(join(directory, "member/wal")));
});
