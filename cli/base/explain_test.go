package base

import (
	"context"
	"strings"
	"testing"
)

func TestPortOfAnotherProtocolIsNamed(t *testing.T) {
	a := &Connector{seeds: []string{"broker:9644"}}
	err := a.connectError(t.Context(), context.DeadlineExceeded)
	if ExitCode(err) != ExitUnreachable || !strings.Contains(err.Error(), "port 9644 is normally for HTTP") {
		t.Error(err)
	}
}
