package clitest

import (
	"fmt"
	"strings"
	"testing"
)

// The names of these topics exceed the size limit of one request.
func TestCommandsTakeThousandsOfTopics(t *testing.T) {
	t.Parallel()
	const count = 2500
	c := commands{t, testBroker(t, nil)}
	var names strings.Builder
	for i := range count {
		fmt.Fprintf(&names, " many-%0230d", i)
	}
	if n := strings.Count(c.must("topic create -p 1"+names.String()), ": created"); n != count {
		t.Errorf("%d topics were created", n)
	}
	if n := strings.Count(c.must("topic delete many-* --yes"), ": deleted"); n != count {
		t.Errorf("%d topics were deleted", n)
	}
}
