package console

import (
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"strings"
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

func argumentsField(example string) field {
	return field{name: "arguments", label: "Arguments", kind: area, help: "One NAME=VALUE in each line, such as " + example + "."}
}

// argumentsOf parses the field "arguments" as the command line parses --argument: numbers and booleans keep their
// types, and everything else is a string. It also returns the equivalent flags.
func argumentsOf(in url.Values) (arguments map[string]any, flags []string, err error) {
	pairs, err := pairsOf(in, "arguments")
	arguments = map[string]any{}
	for _, pair := range pairs {
		name, text := strings.TrimSpace(pair[0]), strings.TrimSpace(pair[1])
		switch value := typedValue(text).(type) {
		case json.Number, bool:
			arguments[name] = value
		default:
			arguments[name] = text
		}
		flags = append(flags, "--argument", name+"="+text)
	}
	return arguments, flags, err
}

// typedValue decodes text if it is JSON, and otherwise returns it as a string. Numbers keep all of their digits.
func typedValue(text string) any {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	var value any
	if !json.Valid([]byte(text)) || d.Decode(&value) != nil {
		return text
	}
	return value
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
