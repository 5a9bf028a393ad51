package container

import (
	"io/fs"
	"strings"
)

// mounts maps each mount point to the type of its file system.
func (c *Container) mounts() map[string]string {
	table, _ := fs.ReadFile(c.root, "proc/self/mounts") // Without /proc, only the root is known.
	all := map[string]string{}
	for line := range strings.Lines(string(table)) {
		if f := strings.Fields(line); len(f) > 2 {
			all[strings.ReplaceAll(f[1], `\040`, " ")] = f[2]
		}
	}
	return all
}

// mountOf returns the mount point that contains a directory, which need not exist.
func (c *Container) mountOf(dir string) string {
	longest := "/"
	for point := range c.mounts() {
		if len(point) > len(longest) && strings.HasPrefix(c.absolute(dir)+"/", point+"/") {
			longest = point
		}
	}
	return longest
}

// onDisk reports whether a directory is on a mount that outlives the container.
func (c *Container) onDisk(dir string) bool {
	point := c.mountOf(dir)
	return point != "/" && c.mounts()[point] != "tmpfs"
}

// userMounts returns the mount points other than the root and the kernel's.
func (c *Container) userMounts() (points []string) {
	for point := range c.mounts() {
		switch top, _, _ := strings.Cut(point[1:], "/"); top {
		case "", "proc", "sys", "dev":
		default:
			points = append(points, point)
		}
	}
	return points
}

// mountInfo returns the directory of its file system that a mount shows, and its options. Both are empty if they are
// not known.
func (c *Container) mountInfo(point string) (source, options string) {
	table, _ := fs.ReadFile(c.root, "proc/self/mountinfo") // Without /proc, nothing is known.
	for line := range strings.Lines(string(table)) {
		if f := strings.Fields(line); len(f) > 5 && strings.ReplaceAll(f[4], `\040`, " ") == point {
			source, options = f[3], f[5] // a later mount hides an earlier one
		}
	}
	return source, options
}
