package server

import (
	"testing"
	"testing/fstest"
)

func TestChargedMemoryHasSocketsButNoPageCache(t *testing.T) {
	const (
		version1 = "cache 9000\nrss 1\ntotal_cache 9000\ntotal_rss 100\ntotal_shmem 20\n"
		version2 = "anon 100\nfile 9000\nshmem 20\nsock 300\nslab_reclaimable 5000\nslab_unreclaimable 4\n"
	)
	for _, c := range []struct {
		name, groups, dir, stat string
		want                    int64
	}{
		{"version 2", "0::/pod/balsa\n", "sys/fs/cgroup/pod/balsa", version2, 424},
		{"version 2 in a namespace", "0::/\n", "sys/fs/cgroup", version2, 424},
		{"version 1", "4:memory:/balsa\n1:cpu:/\n0::/\n", "sys/fs/cgroup/memory/balsa", version1, 120},
		{"version 1 in Docker", "4:memory:/docker/1f\n", "sys/fs/cgroup/memory", version1, 120},
		{"no control group", "", "sys/fs/cgroup", version2, 0},
	} {
		root := fstest.MapFS{
			"proc/self/cgroup": {Data: []byte(c.groups)}, c.dir + "/memory.stat": {Data: []byte(c.stat)},
		}
		if got := chargedMemory(root); got != c.want {
			t.Errorf("%s: %d bytes are charged, want %d", c.name, got, c.want)
		}
	}
}

func TestMemoryOutsideTheRuntimeLowersItsLimit(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	for _, c := range []struct {
		name                           string
		limit, available, others, want int64 // MiB
	}{
		{"a small container", 0, 256, 60, 132},
		{"a large container, whose reserve covers it", 0, 4096, 600, 3072},
		{"a fixed limit well below the container's", 256, 1024, 600, 192},
		{"a container that others have filled", 0, 256, 250, 48},
	} {
		m := newProcessMemory(c.limit<<20, c.available<<20, 1)
		m.noteOthers(c.others << 20)
		if got := m.limitFor(memoryUse{live: 4 << 30}) >> 20; got != c.want {
			t.Errorf("%s: with %d MiB outside, the runtime's limit is %d MiB, want %d", c.name, c.others, got, c.want)
		}
	}
}
