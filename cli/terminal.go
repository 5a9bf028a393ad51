package cli

import (
	"io"
	"os"

	"golang.org/x/term"
)

// isTerminal says whether a person reads or writes there. Files, pipes, /dev/null and the buffers of tests are no terminals.
func isTerminal(stream any) bool {
	if w, ok := stream.(io.Writer); ok {
		stream = unescaped(w)
	}
	switch s := stream.(type) {
	case *os.File:
		return term.IsTerminal(int(s.Fd()))
	case interface{ IsTerminal() bool }: // a test's stand-in
		return s.IsTerminal()
	}
	return false
}
