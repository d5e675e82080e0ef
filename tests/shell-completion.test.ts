/** The scripts of `completion`, loaded by a shell. */
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { SCRIPTS } from "../packages/cli/src/command/completion-scripts.ts";
import { MAIN, NODE } from "./harness/processes.ts";
import { without } from "./harness/programs.ts";

/** A mock of the program being completed, which answers completion requests like the real one. */
const PROGRAM = `#!/bin/sh
case "$*" in
  "__offer get --l") printf -- '--lease\\tWhich: one\\n--limit\\tHow many, *\\n:4\\n' ;;
  "__offer get --order=D") printf 'ASCEND\\nDESCEND\\n:0\\n' ;;
  "__offer get -w ") printf 'json\\n:0\\n' ;;
  "__offer get "*) printf ':0\\n' ;;
  *) printf ':4\\n' ;;
esac
`;

/** Command lines to complete. The last word is a flag, a flag's value, a file name, or none of these. */
const LINES = ["quorate get --l", "quorate get --order=D", "quorate get -w ", "quorate get pro", "quorate version pro"];

let folder = "";
before(() => {
  folder = mkdtempSync(join(tmpdir(), "completion-"));
  for (const name of ["quorate", "program"]) writeFileSync(join(folder, name), PROGRAM, { mode: 0o755 });
});
after(() => rmSync(folder, { recursive: true }));

/** What the shell prints, in lines. The script is loaded before the text runs. */
function printedBy(shell: string, language: string, text: string): string[] {
  const file = join(folder, `typed.${language === "powershell" ? "ps1" : language}`);
  writeFileSync(file, `${SCRIPTS[language]!("quorate")}\n${text}`);
  const environment = { ...process.env, PATH: `${folder}:${process.env.PATH}`, HOME: folder };
  const printed = execFileSync(shell, [file], { cwd: folder, env: environment, encoding: "utf8" });
  return printed.split("\n").filter((line) => line !== "");
}

const QUOTED = LINES.map((line) => `'${line}'`).join(" ");

/** Bash and zsh add the names of files themselves. */
const OFFERED = ["--lease --limit", "DESCEND", "json", "", ""];

test("bash completes what the program offers", { skip: without("bash") }, () => {
  const text = `for COMP_LINE in ${QUOTED}; do
    COMP_POINT=\${#COMP_LINE}
    IFS=' ' read -ra COMP_WORDS <<<"\${COMP_LINE/=/ = }"
    if [[ $COMP_LINE == *' ' ]]; then COMP_WORDS+=(''); fi
    COMP_CWORD=$((\${#COMP_WORDS[@]} - 1))
    _quorate
    echo "> \${COMPREPLY[*]}"
  done`;
  assert.deepEqual(
    printedBy("bash", "bash", text),
    OFFERED.map((words) => `> ${words}`),
  );
});

test("zsh completes what the program offers, with descriptions", { skip: without("zsh") }, () => {
  const standIns = "_describe() { print -l -- $offers; (( $#offers )) }; compset() { }; _files() { echo FILES }";
  const text = `${standIns}
    for line in ${QUOTED}; do words=("\${(@s: :)line}"); CURRENT=$#words; _quorate; done`;
  const offered = ["--lease:Which: one", "--limit:How many, *", "ASCEND", "DESCEND", "json", "FILES"];
  assert.deepEqual(printedBy("zsh", "zsh", text), offered);
});

/** The completions that fish and PowerShell show, including file names. */
const SHOWN = ["--lease\tWhich: one", "--limit\tHow many, *", "--order=DESCEND", "json", "program"];

test("fish completes what the program offers, with descriptions", { skip: without("fish") }, () => {
  assert.deepEqual(printedBy("fish", "fish", `for line in ${QUOTED}; complete -C $line; end`), SHOWN);
});

test("PowerShell completes what the program offers, with descriptions", { skip: without("pwsh") }, () => {
  const text = `foreach ($line in ${QUOTED.replaceAll("' '", "', '")}) {
    foreach ($match in (TabExpansion2 $line $line.Length).CompletionMatches) {
      if ($match.ToolTip -like '*: *' -or $match.ToolTip -like '*,*') { "$($match.CompletionText)\`t$($match.ToolTip)" }
      else { $match.CompletionText }
    }
  }`;
  // A word without completions stays unchanged.
  assert.deepEqual(printedBy("pwsh", "powershell", text), [...SHOWN.slice(0, -1), "./program", "pro"]);
});

test("the program answers its own script", { skip: without("bash") }, () => {
  const ask =
    "COMP_LINE='quorate mem'; COMP_POINT=11; COMP_WORDS=(quorate mem); COMP_CWORD=1; _quorate; echo $COMPREPLY";
  const script = execFileSync(NODE, [MAIN, "completion", "bash"], { encoding: "utf8" });
  const text = `quorate() { '${NODE}' '${MAIN}' "$@"; }\n${script}\n${ask}`;
  assert.equal(execFileSync("bash", ["-c", text], { encoding: "utf8" }), "member\n");
});
