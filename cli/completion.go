package cli

import (
	"fmt"

	"github.com/urfave/cli/v2"
)

// The shells ask `balsa __complete WORD...` for the candidates of the last word; all knowledge is in the binary. A candidate that ends in = or /
// goes on, so no blank follows it. Names come from the cluster and may hold anything: no shell evaluates them.
//
// Bash cuts words at = and : and completes only what follows, so its script cuts the candidates likewise.
var completionScripts = map[string]string{
	"bash": `# balsa completion for bash: source <(balsa completion bash)
_balsa() {
  local line=${COMP_LINE:0:COMP_POINT} last= prefix candidate
  local -a words
  read -ra words <<<"$line"
  [[ $line == *[[:space:]] ]] && words+=("")
  last=${words[${#words[@]}-1]}
  prefix=${last%"${last##*[=:]}"}
  COMPREPLY=()
  while IFS= read -r candidate; do
    printf -v candidate %q "${candidate#"$prefix"}"
    COMPREPLY+=("$candidate")
  done < <("$1" __complete "${words[@]:1}" 2>/dev/null)
  [[ ${COMPREPLY[0]-} == *[=/] ]] && compopt -o nospace 2>/dev/null
  return 0
}
complete -F _balsa balsa
`,
	"zsh": `#compdef balsa
# balsa completion for zsh: source <(balsa completion zsh)
_balsa() {
  local -a candidates
  candidates=(${(f)"$(balsa __complete "${(@Q)words[2,CURRENT]}" 2>/dev/null)"})
  compadd -S '' -- ${(M)candidates:#(*=|*/)}
  compadd -- ${candidates:#(*=|*/)}
}
compdef _balsa balsa
if [[ ${funcstack[1]} == _balsa ]]; then _balsa; fi # it is a file of $fpath, and this is its first use
`,
	"fish": `# balsa completion for fish: balsa completion fish | source
complete -c balsa -f -a '(balsa __complete (commandline -opc)[2..-1] (commandline -ct) 2>/dev/null)'
`,
}

func completionCommand() *cli.Command {
	return &cli.Command{
		Name: "completion", Usage: "print a shell's completion script", ArgsUsage: "bash|zsh|fish",
		Description: "The scripts complete commands and flags, files, settings, and from the cluster the names of topics, groups and transactions. They ask the\n" +
			"brokers of --brokers or BALSA_BROKERS.\n\n" +
			"Examples:\n" +
			"  source <(balsa completion bash)\n" +
			"  balsa completion fish > ~/.config/fish/completions/balsa.fish",
		Action: func(c *cli.Context) error {
			args, err := arguments(c, 1, 1, "a shell (bash, zsh or fish)")
			if err != nil {
				return err
			}
			script, ok := completionScripts[args[0]]
			if !ok {
				return usagef("completion is there for bash, zsh and fish, not %q", args[0])
			}
			_, err = fmt.Fprint(c.App.Writer, script)
			return err
		},
	}
}
