package management

import (
	"net/http"
	"testing"

	"github.com/balsa-broker/balsa/integration/growth"
)

func TestEveryRouteSaysWhatStateItAdds(t *testing.T) {
	var patterns []string
	(&handlers{}).routes(func(pattern string, _ func(*http.Request) (any, error)) {
		patterns = append(patterns, pattern)
	})
	growth.Management.Check(t, patterns)
}
