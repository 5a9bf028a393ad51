package server

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// fileSystems names the types of statfs(2). The type of ext4 is also that of ext2 and ext3.
var fileSystems = map[uint32]string{
	unix.EXT4_SUPER_MAGIC: "ext4", unix.XFS_SUPER_MAGIC: "XFS", unix.BTRFS_SUPER_MAGIC: "Btrfs", 0x2fc12fc1: "ZFS",
	unix.TMPFS_MAGIC: "tmpfs", unix.RAMFS_MAGIC: "ramfs", unix.OVERLAYFS_SUPER_MAGIC: "a container's overlay",
	unix.NFS_SUPER_MAGIC: "NFS", unix.SMB2_SUPER_MAGIC: "SMB", unix.FUSE_SUPER_MAGIC: "FUSE",
}

// fileSystemOf names the file system of an absolute path, or of its nearest parent that exists.
func fileSystemOf(path string) (string, error) {
	var stat unix.Statfs_t
	err := unix.Statfs(path, &stat)
	switch {
	case errors.Is(err, fs.ErrNotExist) && path != filepath.Dir(path):
		return fileSystemOf(filepath.Dir(path))
	case err != nil:
		return "", fmt.Errorf("reading the file system of %s: %w", path, err)
	}
	if name, known := fileSystems[uint32(stat.Type)]; known {
		return name, nil
	}
	return fmt.Sprintf("a file system of type %#x", stat.Type), nil
}
