package cluster

import (
	"flag"
	"os"
	"testing"
)

// A test with a cluster waits most of its time, for disks to be looked at, silence to be noticed: many run side by side.
func TestMain(m *testing.M) {
	flag.Parse()
	if f := flag.Lookup("test.parallel"); f.Value.String() == f.DefValue {
		parallel := "8"
		if testing.Short() { // Under the race detector, eight clusters need more than the CPU time of a small machine.
			parallel = "4"
		}
		_ = f.Value.Set(parallel)
	}
	os.Exit(m.Run())
}
