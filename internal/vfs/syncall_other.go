//go:build !linux

package vfs

import "errors"

// Volume syncs an entire file system. Only Linux supports that.
type Volume struct{}

// OpenVolume returns nil on this system.
func OpenVolume(FS, string) *Volume { return nil }

// Sync fails.
func (*Volume) Sync() error { return errors.ErrUnsupported }

// ReportsErrors returns false.
func (*Volume) ReportsErrors() bool { return false }
