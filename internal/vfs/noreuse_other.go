//go:build !linux

package vfs

// NoReuse does nothing on this system.
func NoReuse(File) {}
