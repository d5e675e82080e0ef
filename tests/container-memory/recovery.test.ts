/** A recovery command that runs in the container of a member, and loads the keys once more. */
import assert from "node:assert/strict";
import { existsSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { withoutMemoryCgroups } from "../harness/memory-cgroup.ts";
import { MAIN } from "../harness/processes.ts";
import { smallCluster } from "./small-cluster.ts";

const OPTIONS = {
  skip: withoutMemoryCgroups() || (MAIN.endsWith(".ts") && "it needs the build, because stripping types takes memory"),
  timeout: 540_000,
};

test(
  "in 256 MiB, a restore of 200,000 keys fits beside the member, and one of 750,000 exits first",
  OPTIONS,
  async (t) => {
    const directory = mkdtempSync(join(tmpdir(), "quorate-test-"));
    const cluster = await smallCluster(t, 256, { names: ["a"], directory });
    t.after(() => rmSync(directory, { recursive: true, force: true }));

    const saveAndRestore = async (name: string): Promise<string> => {
      const backup = join(directory, name);
      await cluster.run("ctl", "snapshot", "save", backup);
      const { stdout } = await cluster.runInContainer(
        "cluster",
        "restore",
        backup,
        "--yes",
        `--data-dir=${directory}/data`,
      );
      return stdout;
    };

    await cluster.fill(200_000);
    assert.match(await saveAndRestore("small.db"), /Done: 1 of 1 voter/);

    await cluster.fill(750_000);
    const stderr = /not enough memory beside the member.*\nNothing was changed.*Raise the memory limit/;
    await assert.rejects(saveAndRestore("large.db"), { code: 1, stderr });

    assert.equal(existsSync(`${directory}/data/recovering`), false);
    await cluster.calls.put("still", "serving");
    cluster.assertNoneKilled();
  },
);
