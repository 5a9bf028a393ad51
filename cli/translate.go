package cli

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/internal/editdist"
)

// translator rewrites the words of one command line in that command's own spelling. It separates attached values and
// applies the table of spellings. Words that it does not know stay unchanged.
type translator struct {
	command *cli.Command
	path    string

	words     []string
	args      []string // arguments that were given as flags; they precede the other arguments
	fallbacks []string
	given     []cli.Flag
}

func translate(command *cli.Command, path, words []string) (translated, args []string, err error) {
	t := translator{command: command, path: strings.Join(path, " ")}
	for len(words) > 0 && !slices.Contains([]string{"--", "--help", "-h"}, words[0]) {
		if separate := t.splitShort(words[0]); separate != nil {
			words = append(separate, words[1:]...)
		}
		n, err := t.take(words)
		if err != nil {
			return nil, nil, err
		}
		words = words[n:]
	}
	t.fallbacks = slices.DeleteFunc(t.fallbacks, func(w string) bool { return slices.Contains(t.given, t.flag(w)) })
	return slices.Concat(t.fallbacks, t.words, words), t.args, nil
}

// warnOfLoneSeparator warns about key.separator without the property that Kafka's tools need for it to apply.
func warnOfLoneSeparator(w io.Writer, command *cli.Command, words []string) {
	given := func(property string) bool {
		return slices.ContainsFunc(words, func(word string) bool {
			return strings.HasPrefix(word, property) || strings.Contains(word, "property="+property)
		})
	}
	needed := map[string]string{"produce": "parse.key=true", "consume": "print.key=true"}[command.Name]
	if needed != "" && given("key.separator=") && !given(needed) {
		fmt.Fprintf(w, "balsa: warning: unlike in Kafka's tools, key.separator applies without %s\n", needed)
	}
}

// derivedTopic matches the topics of the queues that the broker names, such as -DLQ-mails-1a2b for %DLQ%mails.
var derivedTopic = regexp.MustCompile(`^-(DLQ|DELAY|RETRY|HALF|CHECK)-`)

// isArgument reports whether a word is not a flag.
func isArgument(word string) bool {
	return len(word) < 2 || word[0] != '-' || derivedTopic.MatchString(word)
}

func cutFlag(word string) (name, value string, hasValue bool) {
	return strings.Cut(strings.TrimLeft(word, "-"), "=")
}

// flag returns the command's own flag that a word names, or nil.
func (t *translator) flag(word string) cli.Flag {
	name, _, _ := cutFlag(word)
	return base.FindFlag(t.command.Flags, name)
}

func (s spelling) hasName(name string) bool {
	return strings.Contains(s.theirs, name) && slices.Contains(strings.Fields(s.theirs), name)
}

// lacks reports whether the command has no such flag or argument as a word of spelling.ours.
func (t *translator) lacks(word string) bool {
	switch word {
	case "TOPIC":
		return topicInputs[t.path].args == 0
	case "GROUP":
		return !strings.HasPrefix(t.path, "group ") || t.path == "group list"
	}
	return t.flag(word) == nil
}

// spellingsOf returns the spellings of a flag name that can apply to the command.
func (t *translator) spellingsOf(name string) (found []spelling) {
	for _, s := range spellings {
		if (s.on == "" || s.on == t.path) && s.hasName(name) && (s.shadows || t.flag(name) == nil) &&
			!slices.ContainsFunc(strings.Fields(s.ours), t.lacks) {
			found = append(found, s)
		}
	}
	return found
}

// take translates the first word, and returns the number of words that it used.
func (t *translator) take(words []string) (int, error) {
	if isArgument(words[0]) {
		t.words = append(t.words, words[0])
		return 1, nil
	}
	typed, _, _ := strings.Cut(words[0], "=")
	name, value, attached := cutFlag(words[0])
	withValue := 1
	if !attached && len(words) > 1 {
		value, withValue = words[1], 2
	}
	own := t.flag(name)
	for _, s := range t.spellingsOf(name) {
		pattern := regexp.MustCompile("(?s)^(?:" + s.value + ")$")
		switch {
		case s.value != "" && !attached && len(words) == 1 && own == nil:
			return 0, base.Usagef("flag %s needs a value", typed)
		case s.value != "" && !pattern.MatchString(value):
		case s.hint != "":
			return 0, base.Usagef("%s does not accept this use of %s; %s", t.path, typed, s.hint)
		case s.value != "":
			t.apply(s, pattern, value)
			return withValue, nil
		case attached:
			return 0, base.Usagef("flag %s takes no value", typed)
		default:
			t.apply(s, pattern, "")
			return 1, nil
		}
	}
	if !takesValue(own) {
		withValue = 1
	}
	t.words, t.given = append(t.words, words[:withValue]...), append(t.given, own)
	return withValue, nil
}

func (t *translator) apply(s spelling, pattern *regexp.Regexp, value string) {
	for word := range strings.FieldsSeq(s.ours) {
		switch {
		case word[0] != '-':
			t.args = append(t.args, value)
		case s.fallback:
			t.fallbacks = slices.DeleteFunc(t.fallbacks, func(w string) bool { return t.flag(w) == t.flag(word) })
			t.fallbacks = append(t.fallbacks, pattern.ReplaceAllString(value, word))
		default:
			t.words, t.given = append(t.words, pattern.ReplaceAllString(value, word)), append(t.given, t.flag(word))
		}
	}
}

// splitShort separates short flags from each other and from their value: -fn1 becomes -f -n=1. It returns nil for any
// other word.
func (t *translator) splitShort(word string) (separate []string) {
	if len(word) < 3 || isArgument(word) || word[1] == '-' {
		return nil
	}
	// The sign is the separator where an empty one would be useless. For input, -K=$EMPTY means that there are no keys.
	if word == "-D=" || (word == "-K=" && t.path == "consume") {
		return []string{word + "="}
	}
	if name, _, _ := cutFlag(word); t.flag(name) != nil || t.spellingsOf(name) != nil || t.misspelled(name) {
		return nil
	}
	for i := 1; i < len(word); i++ {
		letter, rest := word[i:i+1], word[i+1:]
		own, foreign := t.flag(letter), t.spellingsOf(letter)
		// A destructive command must not read the mistyped flag -test as the topic "est".
		if own == nil && (foreign == nil || t.flag("yes") != nil) {
			return nil
		}
		if rest != "" && (takesValue(own) || slices.ContainsFunc(foreign, func(s spelling) bool {
			return s.value != "" && regexp.MustCompile("(?s)^(?:"+s.value+")$").MatchString(rest)
		})) {
			return append(separate, "-"+letter+"="+rest)
		}
		separate = append(separate, "-"+letter)
	}
	return separate
}

// misspelled reports whether a name is probably a long flag with a typing error. -brokres must not mean -b rokres.
func (t *translator) misspelled(name string) bool {
	return len(name) > 5 && slices.ContainsFunc(t.command.Flags, func(f cli.Flag) bool {
		long := f.Names()[0]
		return long[0] == name[0] && !strings.HasPrefix(name[1:], long[:len(long)-1]) && editdist.Distance(name, long) <= 2
	})
}

// equivalentCommand names the commands that a user may mean by a word that is unknown after path, or returns "".
func equivalentCommand(app *cli.App, path []string, word string) string {
	if ours := suggestedCommands[strings.Join(append(slices.Clone(path), word), " ")]; ours != "" {
		return "balsa " + ours
	}
	var found []string
	for _, top := range app.VisibleCommands() {
		if top.Name == word {
			return "balsa " + word
		}
		if findCommand(top.Subcommands, word) != nil {
			found = append(found, "balsa "+top.Name+" "+word)
		}
	}
	if len(path) > 0 && len(found) > 1 { // A common verb says nothing about the intended command.
		return ""
	}
	return strings.Join(found[:min(len(found), 3)], " or ")
}
