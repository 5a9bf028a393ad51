package votes

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// Reserve allocates disk space for the first n bytes of a file, keeping its contents.
func Reserve(path string, n int64) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0) //nolint:forbidigo // bbolt's file, not one of the log's
	if err != nil {
		return err
	}
	err = unix.Fallocate(int(f.Fd()), 0, 0, n)
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENOSYS) {
		err = fill(f, n)
	}
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
