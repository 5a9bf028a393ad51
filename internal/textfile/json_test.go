package textfile

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestTypeErrorsUseTheTermsOfJSON(t *testing.T) {
	var out struct{ N int16 }
	for document, want := range map[string]string{
		`[]`:         "is a list, and must be an object",
		`{"N": {}}`:  "is an object, and must be a whole number",
		`{"N": 1.5}`: "is 1.5, and must be a whole number",
	} {
		b := []byte(document)
		if err := WithLocation(b, json.Unmarshal(b, &out)); !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", document, err)
		}
	}
}
