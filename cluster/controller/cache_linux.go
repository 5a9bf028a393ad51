package controller

import (
	"os"

	"golang.org/x/sys/unix"
)

// dropCache removes a file's clean pages from the page cache. Sequential reads and large writes fill the cache with
// large folios, and the kernel then treats a whole folio as written whenever bbolt changes one page of it. A failure
// only loses this optimization.
func dropCache(path string) {
	f, err := os.Open(path)
	if err != nil {
		return
	}
	defer f.Close()
	_ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)
}
