package admin

import (
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/integration/growth"
)

func TestEveryRouteSaysWhatStateItAdds(t *testing.T) {
	var patterns []string
	for pattern := range routePermissions {
		if !strings.HasPrefix(pattern, "/") { // Those lead to the management API, which has its own table.
			patterns = append(patterns, pattern)
		}
	}
	growth.Operator.Check(t, patterns)
}
