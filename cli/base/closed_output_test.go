package base

import (
	"context"
	"io"
	"testing"
	"testing/synctest"

	"github.com/urfave/cli/v2"
)

func TestASignalEndsABlockedWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, interrupt := context.WithCancel(t.Context())
		interrupt()
		c := &cli.Context{Context: ctx}
		if _, err := io.WriteString(InterruptibleWriter(c, io.Discard), "a"); err != nil {
			t.Errorf("a write that is not blocked: %v", err)
		}
		r, w := io.Pipe()
		defer r.Close()
		if _, err := io.WriteString(InterruptibleWriter(c, w), "a"); ExitCode(err) != ExitInterrupted {
			t.Errorf("a blocked write: %v", err)
		}
	})
}
