package console

import (
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/client/operations"
)

// Argument is an argument of a queue, an exchange or a binding, or a key of a policy, as the pages list it.
type Argument struct {
	Name, Value string // the value is JSON
	NoEffect    bool
}

// listArguments returns the arguments sorted by name. The list noEffect names the arguments that the broker stores but
// ignores.
func listArguments(arguments map[string]any, noEffect []string) []Argument {
	var all []Argument
	for _, name := range slices.Sorted(maps.Keys(arguments)) {
		all = append(all, Argument{name, jsonText(arguments[name]), slices.Contains(noEffect, name)})
	}
	return all
}

// typesHelp explains operations.Arguments.
const typesHelp = `5 is a number and true is a boolean. In double quotes, "5" is text, and " a " keeps its spaces.`

func argumentsField(example string) field {
	help := "One NAME=VALUE in each line, such as " + example + ". " + typesHelp
	return field{name: "arguments", label: "Arguments", kind: area, help: help}
}

// argumentsOf parses the field "arguments". It also returns the equivalent flags.
func argumentsOf(in url.Values) (arguments map[string]any, flags []string, err error) {
	pairs, err := trimmedPairsOf(in, "arguments")
	for _, pair := range pairs {
		flags = append(flags, "--argument", pair[0]+"="+pair[1])
	}
	return operations.Arguments(pairs), flags, err
}

// trimmedPairsOf is like pairsOf, but ignores white space around names and values.
func trimmedPairsOf(in url.Values, field string) ([][2]string, error) {
	pairs, err := pairsOf(in, field)
	for i, pair := range pairs {
		pairs[i] = [2]string{strings.TrimSpace(pair[0]), strings.TrimSpace(pair[1])}
		if pairs[i][0] == "" {
			return nil, invalidField(field, "a line of the %s has no name", field)
		}
	}
	return pairs, err
}

// argumentRows lists arguments in the preview of a change.
func (c *Change) argumentRows(arguments map[string]any, noEffect []string) {
	c.Columns = []string{"Argument", "Value"}
	for _, a := range listArguments(arguments, noEffect) {
		if a.NoEffect {
			a.Value += " (no effect)"
		}
		c.row(a.Name, a.Value)
	}
}

// argumentLines returns NAME=VALUE for each argument, in the syntax of the forms and the commands.
func argumentLines(arguments map[string]any) (lines []string) {
	for _, a := range listArguments(arguments, nil) {
		text, isText := arguments[a.Name].(string)
		if isText && operations.TypedValue(text) == any(text) && isLine(text) && text == strings.TrimSpace(text) {
			a.Value = text // this string needs no quotes
		}
		lines = append(lines, a.Name+"="+a.Value)
	}
	return lines
}
