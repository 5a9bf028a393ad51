package operations

import (
	"encoding/json"
	"strings"
)

// TypedValue decodes text if it is JSON, and otherwise returns it as a string. Numbers keep all of their digits.
func TypedValue(text string) any {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	var value any
	if !json.Valid([]byte(text)) || d.Decode(&value) != nil {
		return text
	}
	return value
}

// Arguments converts names and values to the arguments of a queue, an exchange or a binding. JSON numbers and booleans
// keep their type, a JSON string loses its quotes, and all other values are strings as they stand.
func Arguments(pairs [][2]string) map[string]any {
	arguments := map[string]any{}
	for _, pair := range pairs {
		switch value := TypedValue(pair[1]).(type) {
		case json.Number, bool, string:
			arguments[pair[0]] = value
		default:
			arguments[pair[0]] = pair[1]
		}
	}
	return arguments
}

// PolicyDefinition converts names and values to the definition of a policy. A name may have the prefix x-, as the
// corresponding argument of a queue does.
func PolicyDefinition(pairs [][2]string) map[string]any {
	definition := map[string]any{}
	for _, pair := range pairs {
		definition[strings.TrimPrefix(pair[0], "x-")] = TypedValue(pair[1])
	}
	return definition
}
