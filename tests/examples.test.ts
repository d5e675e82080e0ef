/** Runs the commands of each example's README in a fresh checkout, and checks the output that the README shows. */
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { after, describe, test } from "node:test";
import { without } from "./harness/programs.ts";
import { stepsOf } from "./manual/page.ts";
import { take, withoutProgramsOf } from "./manual/steps.ts";
import { Checkout, Terminal, withoutOwnMachines } from "./manual/terminal.ts";

const EXAMPLES = join(import.meta.dirname, "../examples");
const names = readdirSync(EXAMPLES, { withFileTypes: true })
  .filter((entry) => entry.isDirectory())
  .map(({ name }) => name);

/** The reason to skip each example whose code needs a program that is not installed. */
const MISSING: Readonly<Record<string, string | false>> = {
  kubernetes: process.env.KUBE_APISERVER === undefined ? "KUBE_APISERVER names no program" : without("openssl"),
  "load-balancer": without("haproxy"),
};

describe("the examples", { skip: withoutOwnMachines() }, () => {
  const checkout = new Checkout();
  after(() => checkout.dispose());

  for (const name of names) {
    const steps = stepsOf(readFileSync(join(EXAMPLES, name, "README.md"), "utf8"));
    test(`${name} does what its page says`, { skip: MISSING[name] || withoutProgramsOf(steps) }, async () => {
      const terminal = new Terminal(checkout);
      try {
        for (const step of steps) await take(step, terminal);
        terminal.assertNoneFailed();
      } finally {
        await terminal.dispose();
        checkout.clean();
      }
    });
  }
});
