package harness

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
)

// SmallDisk mounts a small file system on dir: a tmpfs, or an ext4 image that is stored next to dir. It needs root.
func SmallDisk(dir, kind string, sizeMiB int) (unmount func() error, err error) {
	img := dir + ".img"
	switch kind {
	case "ext4":
		for _, line := range []string{
			fmt.Sprintf("truncate -s %dM %s", sizeMiB, img), "mkfs.ext4 -q -m 0 " + img, fmt.Sprintf("mount -o loop %s %s", img, dir),
		} {
			if err := run(line); err != nil {
				return nil, err
			}
		}
	case "tmpfs":
		if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%dm", sizeMiB)); err != nil {
			return nil, fmt.Errorf("mount tmpfs on %s: %w", dir, err)
		}
	default:
		return nil, fmt.Errorf("no disk of kind %q: tmpfs or ext4", kind)
	}
	return func() error {
		err := syscall.Unmount(dir, 0)
		if err != nil {
			err = errors.Join(fmt.Errorf("unmount %s: %w", dir, err), syscall.Unmount(dir, syscall.MNT_DETACH))
		}
		if kind == "ext4" {
			err = errors.Join(err, os.Remove(img))
		}
		return err
	}, nil
}

// Fill writes a file into the broker's data directory until the free space has shrunk to the argument leave, in bytes.
// It returns the file's path.
func (n *Node) Fill(leave int64) (string, error) {
	path := filepath.Join(n.Dir, "filler")
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return "", err
	}
	defer f.Close()
	const last = 1 << 20
	var st syscall.Statfs_t
	if err := syscall.Statfs(n.Dir, &st); err != nil {
		return path, err
	}
	if most := int64(st.Bavail)*st.Frsize - leave - 2*last; most > 0 {
		_ = syscall.Fallocate(int(f.Fd()), 0, 0, most) // faster than writing, where it is supported
	}
	buf := make([]byte, last)
	for size := last; size >= 512; {
		if err := syscall.Statfs(n.Dir, &st); err != nil {
			return path, err
		}
		if leave > 0 && int64(st.Bavail)*st.Frsize <= leave+int64(size) {
			break
		}
		if _, err := f.Write(buf[:size]); errors.Is(err, syscall.ENOSPC) {
			size /= 2
		} else if err != nil {
			return path, err
		}
	}
	_ = f.Sync() // ext4 delays the allocation of blocks
	return path, nil
}
