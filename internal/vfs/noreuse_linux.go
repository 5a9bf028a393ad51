package vfs

import "golang.org/x/sys/unix"

// NoReuse advises the kernel that data read through f will not be needed again soon, so that it does not evict other
// data from the page cache. f must not be shared with other readers.
func NoReuse(f File) {
	if o := f.OS(); o != nil {
		_ = control(o, "fadvise", func(fd int) error { return unix.Fadvise(fd, 0, 0, unix.FADV_NOREUSE) })
	}
}
