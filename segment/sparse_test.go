//go:build unix

package segment

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs"
)

// cpuTime is what this process has used so far.
func cpuTime() time.Duration {
	var r syscall.Rusage
	_ = syscall.Getrusage(0, &r)
	return time.Duration(r.Utime.Nano() + r.Stime.Nano())
}

// Small appends to a thousand logs in turn, by so many goroutines at once, each synced: in the log's own file (from=-1)
// or the journal.
func BenchmarkSparse(b *testing.B) {
	for _, writers := range []int{1, 2, 4, 20} {
		for _, from := range []int{-1, 1} {
			b.Run(fmt.Sprintf("writers=%d/from=%d", writers, from), func(b *testing.B) {
				root := b.TempDir()
				s := NewSyncer(0)
				j, err := OpenJournal(JournalOptions{FS: vfs.OS(), Dir: filepath.Join(root, "journal"), Root: filepath.Join(root, "topics"), Logger: quiet()})
				testkit.Must(b, err)
				s.UseJournal(j, from)
				if from > 0 {
					testkit.Must(b, j.prepare())
				}
				const n = 1000 // each writer has logs of its own
				logs := make([]*Log, n)
				for i := range logs {
					dir := filepath.Join(root, "topics", fmt.Sprint(i))
					testkit.Must(b, os.MkdirAll(dir, 0o755))
					logs[i], err = Open(Options{FS: vfs.OS(), Dir: dir, Logger: quiet(), Sync: s, Config: func() Config { return Config{Fsync: true} }})
					testkit.Must(b, err)
					testkit.Must(b, logs[i].Append([]NewEntry{{Index: 1, Term: 1, Type: Noop}}))
				}
				data := makeBatch(1, 1000, make([]byte, 200))
				cpu := cpuTime()
				b.ResetTimer()
				var wg sync.WaitGroup
				for w := range writers {
					wg.Go(func() {
						d := append([]byte(nil), data...)
						for i := w; i < b.N; i += writers {
							l := logs[i%n]
							testkit.Must(b, l.Append([]NewEntry{{Index: l.LastIndex() + 1, Term: 1, Type: Batch, Data: d}}))
						}
					})
				}
				wg.Wait()
				b.StopTimer()
				b.ReportMetric(float64((cpuTime()-cpu).Microseconds())/float64(b.N), "cpu-us/op")
				for _, l := range logs {
					testkit.Must(b, l.Close())
				}
				testkit.Must(b, j.Close())
			})
		}
	}
}
