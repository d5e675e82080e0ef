import assert from "node:assert/strict";
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { type TestContext, test } from "node:test";
import { FlagValues } from "../command/flags.ts";
import { ownCommand, shellQuote, suggestedCtlCommand } from "./suggested-commands.ts";

/** Creates a temporary directory. `add` creates an empty file in it, or a symbolic link to `target`. */
function place(t: TestContext): { directory: string; add(path: string, target?: string): string } {
  const directory = realpathSync(mkdtempSync(join(tmpdir(), "own-command-")));
  t.after(() => rmSync(directory, { recursive: true }));
  return {
    directory,
    add(path, target) {
      const file = join(directory, path);
      mkdirSync(dirname(file), { recursive: true });
      if (target === undefined) writeFileSync(file, "");
      else symlinkSync(target, file);
      return file;
    },
  };
}

test("in a checkout, the suggested command is the npm script if the user ran that script", (t) => {
  const { directory, add } = place(t);
  const script = add("dist/quorate.js");
  const environment = { npm_lifecycle_event: "quorate", npm_package_json: join(directory, "package.json") };
  assert.equal(ownCommand({ script, directory, environment }), "npm run quorate --");
  assert.equal(ownCommand({ script, directory, environment: {} }), "node dist/quorate.js");
  assert.equal(ownCommand({ script, directory: "/", environment: {} }), `node ${script.slice(1)}`);
  const elsewhere = { ...environment, npm_package_json: "/elsewhere/package.json" };
  assert.equal(ownCommand({ script, directory, environment: elsewhere }), "node dist/quorate.js");
});

test("a command on PATH is suggested by name, unless it belongs to another installation", (t) => {
  const { directory, add } = place(t);
  const script = add("lib/quorate/dist/quorate.js");
  add("bin/quorate", script);
  add("other/quorate");
  const withPath = (PATH: string) => ownCommand({ script, directory, environment: { PATH } });
  assert.equal(withPath(`/nowhere:${directory}/bin:${directory}/other`), "quorate");
  assert.equal(withPath(`${directory}/other:${directory}/bin`), "node lib/quorate/dist/quorate.js");
});

test("a project's dependency is run by its link, which fetches nothing, also from subdirectories", (t) => {
  const { directory, add } = place(t);
  const script = add("node_modules/quorate/dist/quorate.js");
  add("node_modules/.bin/quorate", script);
  const environment = { PATH: join(directory, "node_modules/.bin") };
  assert.equal(ownCommand({ script, directory, environment }), "./node_modules/.bin/quorate");
  assert.equal(ownCommand({ script, directory: join(directory, "src"), environment }), "../node_modules/.bin/quorate");
});

test("a standalone bundle with its own Node is run through its launcher", (t) => {
  const { directory, add } = place(t);
  const script = add("q/lib/dist/quorate.js");
  add("q/bin/quorate");
  assert.equal(ownCommand({ script, directory, environment: {} }), "./q/bin/quorate");
  assert.equal(ownCommand({ script, directory, environment: { PATH: join(directory, "q/bin") } }), "quorate");
});

test("a word is quoted if a shell would otherwise interpret it", () => {
  assert.deepEqual(["./a-b_c.etcd", "my data", "it's"].map(shellQuote), ["./a-b_c.etcd", "'my data'", "'it'\\''s'"]);
});

test("a suggested command has the connection flags of the original command, without the password", () => {
  const defragment = (values: Parameters<typeof FlagValues.of>[0], endpoints: string | null = null) =>
    suggestedCtlCommand("defrag --cluster", FlagValues.of(values), endpoints, "quorate");
  assert.equal(defragment({}), "quorate ctl defrag --cluster");
  assert.equal(defragment({}, "127.0.0.1:1"), "quorate ctl --endpoints=127.0.0.1:1 defrag --cluster");
  const typed = { endpoints: "https://a:1,https://b:1", cacert: "my ca.pem", user: "root:secret", password: "secret" };
  assert.equal(
    defragment({ ...typed, "insecure-skip-tls-verify": true }),
    "quorate ctl --endpoints=https://a:1,https://b:1 --cacert='my ca.pem' --user=root --insecure-skip-tls-verify defrag --cluster",
  );
});

test("a suggested command with its own endpoint gets no other endpoint from a flag or environment variable", () => {
  const words = "move-leader a2 --endpoints=https://a:1";
  assert.equal(
    suggestedCtlCommand(words, FlagValues.of({ endpoints: "b:1" }), null, "quorate", {}),
    `quorate ctl ${words}`,
  );
  const environment = { ETCDCTL_ENDPOINTS: "b:1" };
  assert.equal(
    suggestedCtlCommand(words, FlagValues.of({}), null, "quorate", environment),
    `env -u ETCDCTL_ENDPOINTS quorate ctl ${words}`,
  );
});
