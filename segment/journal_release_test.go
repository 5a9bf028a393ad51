package segment

import (
	"runtime"
	"testing"
	"weak"

	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

func TestJournalKeepsNothingOfADeletedLog(t *testing.T) {
	for _, clean := range []bool{false, true} {
		disk := crashfs.New(1)
		o, j, l := fiveJournaled(t, disk, 100)
		if clean {
			testkit.Must(t, l.Close())
		}
		l.Abandon()
		name, deleted := l.name, weak.Make(l)
		testkit.Must(t, disk.RemoveAll(o.Dir))
		testkit.Must(t, disk.SyncDir("/"))
		testkit.Must(t, j.Release(o.Dir))
		testkit.Until(t, "the log is garbage", func() bool {
			runtime.GC()
			return deleted.Value() == nil
		})
		logs, err := j.read()
		if err != nil || len(logs) > 0 || j.mayContain(name) {
			t.Errorf("the journal has %d records of the log, or its name: %v", len(logs[name]), err)
		}
	}
}
