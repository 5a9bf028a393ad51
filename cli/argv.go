package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/units"
)

// normalizeArgs reorders argv so that all flags precede the arguments, because urfave/cli stops parsing flags at the
// first argument. For example, `balsa topic create orders -p 3` becomes `balsa topic create -p 3 -- orders`. Flags may
// appear anywhere after the program name, even before the command. An unknown flag is an error, never an argument, and
// `--` ends the flags.
func normalizeArgs(app *cli.App, argv []string) ([]string, error) {
	if len(argv) < 2 {
		return argv, nil
	}
	words := argv[1:]
	if words[0] == "help" {
		words = append(slices.Clone(words[1:]), "--help")
	}
	// The commands of balsa schema have a --version of their own.
	if (words[0] == "--version" && !slices.Contains(words, "schema")) || words[0] == "-v" {
		words = append([]string{"version"}, words[1:]...)
	}
	if words[0] == "__complete" {
		return append([]string{argv[0], "__complete", "--"}, words[1:]...), nil
	}
	path := []string{argv[0]}
	commands := app.Commands
	var command *cli.Command
	var early []string // flags that precede the leaf command
	for len(words) > 0 && len(commands) > 0 {
		word := words[0]
		if len(word) > 1 && word[0] == '-' {
			n := 1
			name, _, hasValue := cutFlag(word)
			// The command is not known yet, and a flag may take a value in some commands but not in others. For such a
			// flag, the next word is its value unless that word names a command.
			with, without := flagKindsBelow(commands, name)
			if !with && !without {
				if err := modeFlag(path[1:], word, commands); err != nil {
					return nil, err
				}
				with = slices.ContainsFunc(spellings, func(s spelling) bool { return s.hasName(name) && s.value != "" })
			}
			if with && !hasValue && (!without || len(words) < 2 || findCommand(commands, words[1]) == nil) {
				n = 2
			}
			if n > len(words) {
				return nil, base.Usagef("flag %s needs a value", word)
			}
			early = append(early, words[:n]...)
			words = words[n:]
			continue
		}
		if ours := acceptedCommands[strings.Join(append(slices.Clone(path[1:]), word), " ")]; ours != "" {
			path, commands, word = path[:1], app.Commands, ours
		}
		next := findCommand(commands, word)
		if next == nil {
			return nil, unknownCommand(app, path[1:], word, commands)
		}
		path = append(path, next.Name)
		command, commands, words = next, next.Subcommands, words[1:]
	}
	if command == nil || len(commands) > 0 { // Without a leaf command, only --help is valid.
		for _, word := range early {
			if word != "--help" && word != "-h" {
				return nil, unknownFlag(path[1:], word, nil)
			}
		}
		if command != nil && len(early) == 0 {
			return nil, base.Usagef("%s needs a command: %s", strings.Join(path[1:], " "), strings.Join(commandNames(commands), ", "))
		}
		return append(path, early...), nil
	}
	words = append(early, words...)
	warnOfLoneSeparator(app.ErrWriter, command, words)
	words, named, err := translate(command, path[1:], words)
	if err != nil {
		return nil, err
	}
	flags, args, err := splitArgs(app.ErrWriter, command, path[1:], words)
	if err != nil {
		return nil, err
	}
	if !slices.Equal(flags, []string{"--help"}) {
		args = append(named, args...)
	}
	out := append(path, flags...)
	if len(args) > 0 {
		out = append(append(out, "--"), args...)
	}
	return out, nil
}

// splitArgs sorts a leaf command's words into flags (each with its value) and arguments.
func splitArgs(warnings io.Writer, command *cli.Command, path, words []string) (flags, args []string, err error) {
	// forms maps each flag to the spelling in which it first appeared. Later occurrences get that spelling, because
	// urfave/cli rejects a mix such as -p 1 --partition 2.
	forms := map[cli.Flag]string{}
	previous := map[cli.Flag]string{}
	spell := func(f cli.Flag, word, value string) string {
		before, repeated := previous[f]
		if !repeated {
			forms[f], _, _ = strings.Cut(word, "=")
		}
		// The standard error of a broker is its log, which has its own format.
		if repeated && before != value && !repeatable(f) && base.FindFlag(command.Flags, "profile") != nil {
			fmt.Fprintf(warnings, "balsa: warning: --%s is given more than once; the last value applies\n",
				f.Names()[0])
		}
		previous[f] = value
		return forms[f]
	}
	for i := 0; i < len(words); i++ {
		word := words[i]
		if word == "--" {
			return flags, append(args, words[i+1:]...), nil
		}
		if isArgument(word) {
			args = append(args, word)
			continue
		}
		name, value, hasValue := cutFlag(word)
		if name == "help" || name == "h" {
			return []string{"--help"}, nil, nil
		}
		f := base.FindFlag(command.Flags, name)
		switch {
		case f == nil:
			return nil, nil, unknownFlag(path, word, command)
		case !takesValue(f) && !hasValue:
			flags = append(flags, spell(f, word, "true"))
			continue
		case hasValue:
			word, _, _ = strings.Cut(word, "=")
		case i+1 == len(words):
			return nil, nil, base.Usagef("flag %s needs a value", word)
		default:
			i++
			value = words[i]
		}
		form := spell(f, word, value)
		values, err := normalizeValue(f, value)
		if err != nil {
			return nil, nil, base.Usagef("%s: %v", word, err)
		}
		for _, v := range values {
			if hasValue {
				flags = append(flags, form+"="+v)
			} else {
				flags = append(flags, form, v)
			}
		}
	}
	return flags, args, nil
}

func findCommand(commands []*cli.Command, name string) *cli.Command {
	for _, c := range commands {
		if c.HasName(name) {
			return c
		}
	}
	return nil
}

// findFlagBelow searches the commands and all their subcommands for a flag.
func findFlagBelow(commands []*cli.Command, name string) cli.Flag {
	for _, c := range commands {
		if f := base.FindFlag(c.Flags, name); f != nil {
			return f
		}
		if f := findFlagBelow(c.Subcommands, name); f != nil {
			return f
		}
	}
	return nil
}

// flagKindsBelow searches the commands and their subcommands for the named flag. It reports whether some command
// defines the flag with a value, and whether some command defines it without a value.
func flagKindsBelow(commands []*cli.Command, name string) (with, without bool) {
	for _, c := range commands {
		if f := base.FindFlag(c.Flags, name); f != nil {
			with, without = with || takesValue(f), without || !takesValue(f)
		}
		w, wo := flagKindsBelow(c.Subcommands, name)
		with, without = with || w, without || wo
	}
	return with, without
}

func takesValue(f cli.Flag) bool {
	d, ok := f.(cli.DocGenerationFlag)
	return ok && d.TakesValue()
}

func repeatable(f cli.Flag) bool {
	s, ok := f.(cli.DocGenerationSliceFlag)
	return ok && s.IsSliceFlag()
}

func commandNames(commands []*cli.Command) []string {
	var out []string
	for _, c := range commands {
		if !c.Hidden {
			out = append(out, c.Name)
		}
	}
	return out
}

// modeFlag returns an error for a flag with which another tool selects what to do, such as --list or kcat's -C.
func modeFlag(path []string, word string, commands []*cli.Command) error {
	ours := suggestedCommands[word]
	if name := strings.TrimLeft(word, "-"); findCommand(commands, name) != nil {
		ours = strings.Join(append(slices.Clone(path), name), " ")
	}
	if ours == "" {
		return nil
	}
	return base.Usagef("unknown flag %s; did you mean balsa %s?", word, ours)
}

func unknownCommand(app *cli.App, path []string, word string, commands []*cli.Command) error {
	what := strings.Join(append(slices.Clone(path), word), " ")
	if ours := equivalentCommand(app, path, word); ours != "" {
		return base.Usagef("unknown command %q; did you mean %s?", what, ours)
	}
	return base.Usagef("unknown command %q%s", what, base.Suggest(word, commandNames(commands)))
}

func unknownFlag(path []string, word string, command *cli.Command) error {
	name, _, _ := strings.Cut(word, "=")
	var known []string
	if command != nil {
		for _, f := range command.Flags {
			for _, n := range f.Names() {
				if len(n) > 1 {
					known = append(known, "--"+n)
				}
			}
		}
	}
	where := ""
	if len(path) > 0 {
		where = " for " + strings.Join(path, " ")
	}
	return base.Usagef("unknown flag %s%s%s", name, where, base.Suggest(name, known))
}

// normalizeValue rewrites the value of a flag so that urfave/cli parses it as intended. Numbers are always decimal,
// whereas urfave/cli would read 010 as octal. Durations may use days and weeks, and sizes may have units. A
// comma-separated list of numbers becomes several values.
func normalizeValue(f cli.Flag, value string) ([]string, error) {
	switch f.(type) {
	case *cli.IntFlag, *cli.Int64Flag, *cli.UintFlag, *cli.Uint64Flag:
		if name := f.Names()[0]; strings.HasSuffix(name, "-bytes") || strings.HasSuffix(name, "-size") {
			if n, err := units.Size(value); err == nil {
				return []string{strconv.FormatInt(n, 10)}, nil
			}
		}
		n, err := decimal(value)
		return []string{n}, err
	case *cli.IntSliceFlag, *cli.Int64SliceFlag:
		var out []string
		for part := range strings.SplitSeq(value, ",") {
			n, err := decimal(part)
			if err != nil {
				return nil, err
			}
			out = append(out, n)
		}
		return out, nil
	case *cli.DurationFlag:
		d, err := units.Duration(value)
		return []string{d.String()}, err
	}
	return []string{value}, nil
}

func decimal(s string) (string, error) {
	n, err := strconv.ParseInt(strings.ReplaceAll(strings.TrimSpace(s), "_", ""), 10, 64)
	switch {
	case errors.Is(err, strconv.ErrRange):
		return "", fmt.Errorf("%s is too large", s)
	case err != nil:
		return "", fmt.Errorf("%q is not a whole number", s)
	}
	return strconv.FormatInt(n, 10), nil
}
