package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cli/schema"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/loglevel"
)

// completeTimeout bounds the requests to the cluster during tab completion.
const completeTimeout = time.Second

func completeCommand() *cli.Command {
	return &cli.Command{
		Name: "__complete", Hidden: true,
		Action: func(c *cli.Context) error {
			var out strings.Builder
			for _, candidate := range complete(c.App.Commands, c.Args().Slice(), clusterLookup(c.Context)) {
				if base.OneLine(candidate) == candidate { // The shells read one candidate per line and print it unescaped.
					out.WriteString(candidate + "\n")
				}
			}
			_, err := c.App.Writer.Write([]byte(out.String()))
			return err
		},
	}
}

// nameLookup returns the names of one kind of object, such as TOPIC or GROUP, from the cluster that the flags select.
type nameLookup func(kind string, flags map[string][]string) []string

// completionState describes the command line before the word that is being completed.
type completionState struct {
	command *cli.Command
	path    string   // command names so far, such as " topic create"
	args    int      // number of positional arguments so far
	flag    cli.Flag // the flag whose value is being completed, or nil
	values  map[string][]string
}

// readWords parses the words that precede the one being completed. Flags may appear anywhere.
func readWords(commands []*cli.Command, words []string) completionState {
	s, top := completionState{values: map[string][]string{}}, commands
	for _, word := range words {
		if s.flag != nil {
			name := s.flag.Names()[0]
			s.values[name], s.flag = append(s.values[name], word), nil
			continue
		}
		if strings.HasPrefix(word, "-") {
			name, value, given := strings.Cut(strings.TrimLeft(word, "-"), "=")
			f := findFlagBelow(commands, name)
			if s.command != nil && len(commands) == 0 {
				f = base.FindFlag(s.command.Flags, name)
			}
			switch {
			case f != nil && given:
				s.values[f.Names()[0]] = append(s.values[f.Names()[0]], value)
			case f != nil && takesValue(f):
				s.flag = f
			}
			continue
		}
		if ours := acceptedCommands[strings.TrimSpace(s.path+" "+word)]; ours != "" {
			commands, word, s.path = top, ours, ""
		}
		if next := findCommand(commands, word); next != nil {
			s.command, commands, s.path = next, next.Subcommands, s.path+" "+next.Name
			continue
		}
		s.args++
	}
	return s
}

// complete returns the candidates for the last of the words.
func complete(commands []*cli.Command, words []string, ask nameLookup) []string {
	if len(words) == 0 {
		words = []string{""}
	}
	last := words[len(words)-1]
	s := readWords(commands, words[:len(words)-1])
	if s.command != nil {
		// Flags in another spelling must select the same cluster as when the command runs.
		if own, _, err := translate(s.command, strings.Fields(s.path), words[:len(words)-1]); err == nil {
			s.values = readWords(commands, own).values
		} else {
			ask = func(string, map[string][]string) []string { return nil }
		}
		commands = s.command.Subcommands
	}
	before := "" // the "--flag=" prefix of the last word, if any
	var candidates []string
	switch {
	case s.flag != nil:
		candidates = s.valuesOf(flagPlaceholder(s.flag), last, ask)
	case strings.HasPrefix(last, "-") && s.command != nil:
		name, value, given := strings.Cut(last, "=")
		if f := base.FindFlag(s.command.Flags, strings.TrimLeft(name, "-")); f != nil && given {
			before = name + "="
			candidates = s.valuesOf(flagPlaceholder(f), value, ask)
			break
		}
		for _, f := range s.command.VisibleFlags() {
			for _, name := range f.Names() {
				if len(name) > 1 {
					candidates = append(candidates, "--"+name)
				}
			}
		}
		candidates = append(candidates, "--help")
	case len(commands) > 0 || s.command == nil:
		candidates = commandNames(commands)
	default:
		candidates = s.valuesOf(argumentPlaceholder(s.command.ArgsUsage, s.args), last, ask)
	}
	var out []string
	for _, candidate := range candidates {
		candidate = before + candidate
		if strings.HasPrefix(candidate, last) && !slices.Contains(out, candidate) && (candidate != last || !strings.HasSuffix(last, "=")) {
			out = append(out, candidate)
		}
	}
	return out
}

// flagPlaceholder is the word that stands for a flag's value in its help.
func flagPlaceholder(f cli.Flag) string {
	d, ok := f.(cli.DocGenerationFlag)
	if !ok {
		return ""
	}
	value, usage := placeholder(d.GetUsage())
	if value == "FORMAT" && strings.Contains(usage, ": ") { // such as "output FORMAT: table or json"
		_, choices, _ := strings.Cut(usage, ": ")
		return strings.ReplaceAll(choices, " or ", "|")
	}
	return value
}

// argumentPlaceholder returns the placeholder of argument n in an ArgsUsage text. If the last placeholder contains
// "...", it also stands for all further arguments.
func argumentPlaceholder(usage string, n int) string {
	words := strings.Fields(usage)
	if n >= len(words) && len(words) > 0 && strings.Contains(words[len(words)-1], "...") {
		n = len(words) - 1
	}
	if n >= len(words) {
		return ""
	}
	return strings.Trim(strings.ReplaceAll(words[n], "...", ""), "[]")
}

// valuesOf returns the candidates for a placeholder, such as TOPIC or table|json.
func (s completionState) valuesOf(word, last string, ask nameLookup) []string {
	if strings.Contains(word, "|") {
		return strings.Split(word, "|")
	}
	kind := word
	if i := strings.IndexFunc(word, func(r rune) bool { return (r < 'A' || r > 'Z') && r != '-' }); i >= 0 {
		kind = word[:i]
	}
	switch kind {
	case "FILE", "DIR":
		return completePath(last)
	case "KEY", "SETTING", "NAME":
		return s.settings(strings.Contains(word, "="))
	case "LOGGER":
		out := []string{"debug", "info", "warn", "error"}
		for _, name := range loglevel.Names() {
			out = append(out, name+"=")
		}
		return out
	case "PROFILE":
		if all, err := base.ReadProfiles(); err == nil {
			return base.SortedKeys(all.ByName)
		}
	case "PARTITIONER":
		return []string{"java", "librdkafka", "sarama", "round-robin", "random"}
	case "OPERATION":
		return operations.OperationWords()
	case "COMPATIBILITY":
		return schema.Levels
	case "SCHEMA":
		return append(ask("SUBJECT", s.values), "latest")
	case "RESOURCE":
		return append(ask("TOPIC", s.values), "cluster")
	case "TOPIC", "GROUP", "TRANSACTIONAL-ID", "BROKER", "QUEUE", "EXCHANGE", "VHOST", "USER", "MIRROR", "SUBJECT":
		return ask(kind, s.values)
	}
	return nil
}

// settings returns the setting names for the scope that the other flags select. If withValue is set, each ends in "=".
func (s completionState) settings(withValue bool) []string {
	scope, dynamic := config.ScopeBroker, true
	switch {
	case len(s.values["topic"]) > 0 || strings.HasPrefix(s.path, " topic "):
		scope = config.ScopeTopic
	case len(s.values["group"]) > 0:
		scope = config.ScopeGroup
	case base.FindFlag(s.command.Flags, "set") != nil: // a broker's static configuration
		dynamic = false
	}
	known := config.Settings(scope)
	if strings.HasPrefix(s.path, " mirror ") {
		known = config.MirrorSettings()
	}
	var out []string
	for _, st := range known {
		if dynamic && st.Mode == config.ReadOnly {
			continue
		}
		if name := st.Name; withValue {
			out = append(out, name+"=")
		} else {
			out = append(out, name)
		}
	}
	return out
}

// completePath lists the file paths that have the given prefix. Directories end in a slash.
func completePath(begin string) []string {
	if rest, ok := strings.CutPrefix(begin, "~/"); ok {
		if home, err := os.UserHomeDir(); err == nil {
			begin = home + "/" + rest
		}
	}
	folder, name := filepath.Split(begin)
	entries, _ := os.ReadDir(cmp.Or(folder, "."))
	var out []string
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), name) || (strings.HasPrefix(e.Name(), ".") && name == "") {
			continue
		}
		path := folder + e.Name()
		if info, err := os.Stat(path); err == nil && info.IsDir() {
			path += "/"
		}
		out = append(out, path)
	}
	return out
}

// errNoPrompt aborts a connection that would have to prompt for a password.
var errNoPrompt = errors.New("completion cannot prompt for a password")

func lastValue(values []string) string {
	if len(values) == 0 {
		return ""
	}
	return values[len(values)-1]
}

// clusterLookup queries the cluster that the command would use. After a timeout or an error, it returns no names.
func clusterLookup(ctx context.Context) nameLookup {
	return func(kind string, given map[string][]string) []string {
		noQuestion := func(string) (string, error) { return "", errNoPrompt }
		target, err := base.Target{
			Profile: lastValue(given["profile"]), Direct: len(given["http"]) > 0,
			Brokers: given["brokers"], Config: lastValue(given["client-config"]),
			User: lastValue(given["user"]), PasswordFile: lastValue(given["password-file"]),
			CaFile: lastValue(given["ca-file"]), Properties: given["client-property"], AskPassword: noQuestion,
		}.Resolve()
		if err != nil {
			return nil
		}
		a, err := base.NewConnector(target.ConnectorOptions)
		if err != nil {
			return nil
		}
		ctx, cancel := context.WithTimeout(ctx, completeTimeout)
		defer cancel()
		cl, err := a.Dial(ctx, completeTimeout)
		if err != nil {
			return nil
		}
		defer cl.Close()
		adm := operations.NewClient(cl)
		var out []string
		switch kind {
		case "TOPIC":
			topics, _ := adm.ListTopics(ctx)
			out = topics.Names()
		case "GROUP":
			groups, _ := operations.ListGroups(ctx, adm, nil, nil)
			for _, g := range groups {
				out = append(out, g.Group)
			}
		case "QUEUE", "EXCHANGE", "VHOST":
			var all []struct {
				Name string `json:"name"`
			}
			_ = adm.API().Get(ctx, api.Path(strings.ToLower(kind)+"s")+"?columns=name", &all)
			for _, one := range all {
				out = append(out, one.Name)
			}
		case "TRANSACTIONAL-ID":
			listed, _ := adm.ListTransactions(ctx, nil, nil)
			out = base.SortedKeys(listed)
		case "MIRROR":
			mirrors, _ := adm.API().Mirrors(ctx)
			for _, m := range mirrors {
				out = append(out, m.Name)
			}
		case "SUBJECT":
			_ = adm.API().Get(ctx, api.RegistryPath+"/subjects?subjectPrefix=:*:", &out)
		case "USER":
			users, _ := operations.DescribeUsers(ctx, adm)
			out = base.SortedKeys(users)
		case "BROKER":
			m, _ := adm.BrokerMetadata(ctx)
			for _, id := range m.Brokers.NodeIDs() {
				out = append(out, strconv.Itoa(int(id)))
			}
		}
		return out
	}
}

// The scripts run `balsa __complete WORD...` to get the candidates for the last word, so all logic is in the binary. No
// space is added after a candidate that ends in = or /. Names come from the cluster and may contain anything, so the
// scripts never evaluate them.
//
// Bash splits words at = and : and completes only the last part, so its script trims the candidates in the same way.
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
		Name: "completion", Usage: "print a shell completion script", ArgsUsage: "bash|zsh|fish",
		Description: `The scripts complete commands, flags, files and settings. They also complete the names of
topics, queues, groups and other objects by querying the cluster that the command would use.

Examples:
  source <(balsa completion bash)
  balsa completion fish > ~/.config/fish/completions/balsa.fish`,
		Action: func(c *cli.Context) error {
			args := c.Args().Slice()
			script, ok := completionScripts[args[0]]
			if !ok {
				return base.Usagef("completion is available for bash, zsh and fish, not %q", args[0])
			}
			_, err := fmt.Fprint(c.App.Writer, script)
			return err
		},
	}
}
