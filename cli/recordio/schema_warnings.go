package recordio

import (
	"sync"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
)

const maxWarnings = 5

// warnings prints one warning for each of the first few reasons. It is safe for concurrent use.
type warnings struct {
	c    *cli.Context
	more string // printed instead of all further warnings

	mu   sync.Mutex // guards seen
	seen map[string]bool
}

func newWarnings(c *cli.Context, more string) *warnings {
	return &warnings{c: c, more: more, seen: map[string]bool{}}
}

// add prints the prefix and the reason, unless the reason has been printed.
func (w *warnings) add(prefix, reason string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.seen[reason] || len(w.seen) > maxWarnings {
		return
	}
	w.seen[reason] = true
	if len(w.seen) > maxWarnings {
		prefix, reason = "", w.more
	}
	base.Notef(w.c, "warning: %s%s", prefix, base.OneLine(reason))
}
