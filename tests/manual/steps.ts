/** Executes one step of a documentation page in a terminal. */
import { without } from "../harness/programs.ts";
import type { Step } from "./page.ts";
import type { Terminal } from "./terminal.ts";

/** Matches commands that run until Ctrl-C. */
const STAYS =
  /^(npm (start|run example)|(npx )?node examples\/|etcd |curl -N )|\b(serve|gateway start|cluster (up|replace|resize))\b/;
/** Matches flags that make such a command exit immediately. */
const ENDS = /--(print-config|dry-run|help|version)\b/;

/** Matches commands that ask for confirmation. Pages show them without `--yes`, so that a reader who pastes one is asked. */
const ASKS =
  /^(?!.*--(yes|dry-run))quorate (undelete|revert|access apply|space free|cluster (rescue|restore|resize|replace|remove|certificates --(renew|rotate|drop)))/;

/** Third-party programs that the pages run. Moving a member back to etcd needs 3.6 or newer. */
const FOREIGN = ["age", "curl", "dig", "etcd 3.6", "etcdctl", "etcdutl", "openssl", "pgrep", "pkill"] as const;

/** For the option `skip` of a page's test: false if all that its commands start is here, else what is not. */
export function withoutProgramsOf(steps: readonly Step[]): string | false {
  const commands = steps.map((step) => (step.kind === "command" ? step.text : "")).join("\n");
  return without(...FOREIGN.filter((each) => new RegExp(`(^|[|;&(]) *${each.split(" ")[0]} `, "m").test(commands)));
}

export async function take(step: Step, terminal: Terminal): Promise<void> {
  switch (step.kind) {
    case "command": {
      const text = ASKS.test(step.text) ? `${step.text} --yes` : step.text;
      if (STAYS.test(text) && !ENDS.test(text)) return terminal.start(text, step.output, step.machine);
      return terminal.run(text, step.output, step.machine);
    }
    case "interrupt":
      return terminal.interrupt();
    case "program":
      await terminal.save(`example.m${step.language}`, step.text);
      return terminal.run(`node example.m${step.language}`, []);
    case "file":
      return terminal.save(step.name, step.text);
  }
}
