package segment

import (
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// fillCommands appends 100 MB of batches of 1 KiB with a command of 64 bytes behind each, as the log of a busy queue
// has them.
func fillCommands(b *testing.B, l *Log, bytes int64) {
	b.Helper()
	batch, command := makeBatch(10, 1000, make([]byte, 1<<10)), make([]byte, 64)
	for index := l.LastIndex() + 1; l.Size() < bytes; index += 2 {
		testkit.Must(b, l.Append([]NewEntry{{Index: index, Term: 1, Type: Batch, Data: batch}, {Index: index + 1, Term: 1, Type: Command, Data: command}}))
	}
}

// BenchmarkReadAroundCommands finds the batches of 100 MB, as a consumer that reads them all does.
func BenchmarkReadAroundCommands(b *testing.B) {
	l, err := Open(Options{Dir: b.TempDir(), Logger: quiet(), Config: func() Config { return Config{} }, ManyCommands: true})
	testkit.Must(b, err)
	testkit.Must(b, l.Append([]NewEntry{{Index: 1, Term: 1, Type: Noop}}))
	fillCommands(b, l, 100<<20)
	b.ReportAllocs()
	for b.Loop() {
		for offset, end := int64(0), l.NextOffset(); offset < end; {
			rs, err := l.ReadOffsets(offset, end, 1<<20, true)
			testkit.Must(b, err)
			for _, r := range rs {
				offset = r.NextOffset
				r.Release()
			}
		}
	}
	testkit.Must(b, l.Close())
}
