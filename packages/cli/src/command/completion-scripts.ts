/**
 * The `completion` command, which prints a shell completion script. One script covers all of `quorate`, and another
 * covers `etcdctl` when the program runs under that name.
 *
 * The scripts contain no command names: they run the program with the typed words and show the candidates that it
 * prints (completion.ts). So they stay correct when the program is upgraded.
 */

import type { Command } from "./command.ts";
import { COMPLETION_REQUEST } from "./command.ts";
import { flagError } from "./errors.ts";
import { writeOut } from "./output.ts";

/**
 * Creates the `completion` command. `path` is the command prefix: "quorate utl", or "etcdctl" if the program runs under
 * that name.
 */
export function completion(path: string): Command {
  const [program] = path.split(" ") as [string];
  const shells = Object.keys(SCRIPTS);
  return {
    name: "completion",
    operands: `[${shells.join("|")}]`,
    summary: "Generate completion script",
    description: howToLoad(program),
    hidesFlags: true,
    operandCount: 1,
    choices: shells,
    run(_values, [shell]) {
      if (!shells.includes(shell!)) {
        throw flagError(`invalid argument ${JSON.stringify(shell)} for ${JSON.stringify(`${path} completion`)}`);
      }
      writeOut(SCRIPTS[shell!]!(program));
    },
  };
}

function howToLoad(program: string): string {
  const command = `${program} completion`;
  return `To load completions:

Bash:

  $ source <(${command} bash)

  # To load completions for each session, execute once:
  # Linux:
  $ ${command} bash > /etc/bash_completion.d/${program}
  # macOS:
  $ ${command} bash > /usr/local/etc/bash_completion.d/${program}

Zsh:

  # If shell completion is not already enabled in your environment,
  # you will need to enable it.  You can execute the following once:

  $ echo "autoload -U compinit; compinit" >> ~/.zshrc

  # To load completions for each session, execute once:
  $ ${command} zsh > "\${fpath[1]}/_${program}"

  # You will need to start a new shell for this setup to take effect.

fish:

  $ ${command} fish | source

  # To load completions for each session, execute once:
  $ ${command} fish > ~/.config/fish/completions/${program}.fish

PowerShell:

  PS> ${command} powershell | Out-String | Invoke-Expression

  # To load completions for every new session, run:
  PS> ${command} powershell > ${program}.ps1
  # and source this file from your PowerShell profile.`;
}

/**
 * The script generators, by shell name. `program` is the command to complete: "quorate" or "etcdctl". The generated
 * script runs that same program to get the completion candidates.
 */
export const SCRIPTS: Readonly<Record<string, (program: string) => string>> = {
  // Bash splits words at "=" and ":", and replaces only the last part. Bash 3, which macOS ships, supports neither
  // compopt nor words[-1].
  bash: (program) => `_${program}() {
  local rest=\${COMP_LINE:0:COMP_POINT} words=() piece last line
  for piece in "\${COMP_WORDS[@]:0:COMP_CWORD+1}"; do
    if [[ \${#words[@]} -eq 0 || $rest == [[:space:]]* ]]; then
      words+=("$piece")
      rest=\${rest#"\${rest%%[![:space:]]*}"}
    else
      words[\${#words[@]}-1]+=$piece
    fi
    rest=\${rest#"$piece"}
  done
  last=\${words[\${#words[@]}-1]}
  if [[ $last == --*=* ]]; then last=\${last#*=}; fi
  COMPREPLY=()
  while IFS= read -r line; do
    case $line in
      :0) ;;
      :*) compopt +o default 2>/dev/null ;;
      "$last"*) COMPREPLY+=("\${line%%$'\\t'*}") ;;
    esac
  done <<<"$(${program} ${COMPLETION_REQUEST} "\${words[@]:1}" 2>/dev/null)"
}
complete -o default -F _${program} ${program}
`,

  // zsh autoloads a file in its function path on first use, and runs the file as the function body.
  zsh: (program) => `#compdef ${program}
compdef _${program} ${program}
_${program}() {
  local -a lines offers
  local line takes_files
  lines=("\${(@f)$(${program} ${COMPLETION_REQUEST} "\${(@Q)words[2,CURRENT]}" 2>/dev/null)}")
  for line in $lines; do
    case $line in
      :0) takes_files=1 ;;
      :*) ;;
      *$'\\t'*) offers+=("\${\${line%%$'\\t'*}//:/\\:}:\${line#*$'\\t'}") ;;
      *) offers+=("\${line//:/\\:}") ;;
    esac
  done
  compset -P '--*='
  _describe -V ${program} offers && return
  if [[ -n $takes_files ]]; then _files; fi
}
if [[ $funcstack[1] == _${program} ]]; then _${program} "$@"; fi
`,

  fish: (program) => `function __${program}_offers
  set -l last (commandline -ct)
  set -l words (commandline -opc) "$last"
  set -l lines (${program} ${COMPLETION_REQUEST} $words[2..] 2>/dev/null)
  set -l begun (string match -r -- '^--.*?=' "$last")
  set -g __${program}_offered
  set -q lines[1]; and set __${program}_offered "$begun"(string match -v -- ':*' $lines)
  # Names of files follow by themselves where this fails.
  test (count $__${program}_offered) -gt 0; or test "$lines[-1]" != :0
end
complete -c ${program} -e
complete -c ${program} -f -n __${program}_offers -a '$__${program}_offered'
`,

  // Older PowerShell versions drop empty arguments, so the script passes an empty word as '""' there. All versions fall
  // back to file names if there are no candidates. To prevent that, the script returns the typed word unchanged.
  powershell: (program) => `Register-ArgumentCompleter -Native -CommandName ${program} -ScriptBlock {
  param($wordToComplete, $commandAst, $cursorPosition)
  $words = @($commandAst.CommandElements | Select-Object -Skip 1 |
    Where-Object { $_.Extent.StartOffset -lt $cursorPosition } | ForEach-Object { $_.Extent.Text })
  if ($wordToComplete -eq '') { $words += if ($PSNativeCommandArgumentPassing -in $null, 'Legacy') { '""' } else { '' } }
  $lines = @(${program} ${COMPLETION_REQUEST} @words 2>$null)
  $begun = if ("$($words[-1])" -match '^--.*?=') { $Matches[0] } else { '' }
  $offers = @($lines | Where-Object { $_ -notlike ':*' -and "$begun$_".StartsWith($wordToComplete) })
  foreach ($offer in $offers) {
    $word, $meaning = $offer -split "\`t", 2
    if (-not $meaning) { $meaning = $word }
    [System.Management.Automation.CompletionResult]::new("$begun$word", $word, 'ParameterValue', $meaning)
  }
  if ($offers.Count -eq 0 -and $lines[-1] -ne ':0') { $wordToComplete }
}
`,
};
