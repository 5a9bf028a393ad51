package segment

import (
	"errors"
	"os"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// Rule 12: writing to a file that has lost its end would hide the loss behind zeros.
func TestRule12TruncatedFileIsNotExtended(t *testing.T) {
	for name, write := range map[string]func(*Log) error{
		"append": func(l *Log) error { return l.Append([]NewEntry{{Index: 2, Term: 1, Type: Noop}}) },
		"close":  (*Log).Close,
	} {
		l := New(Options{FS: vfs.OS(), Dir: t.TempDir(), Config: func() Config { return Config{Fsync: true} }})
		testkit.Must(t, l.Append([]NewEntry{{Index: 1, Term: 1, Type: Noop}}))
		testkit.Must(t, l.Suspend())
		testkit.Must(t, l.CheckSizes())
		testkit.Must(t, os.Truncate(l.active().logPath(), l.active().size-1))
		if err := write(l); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: %v", name, err)
		}
		l.Abandon()
	}
}
