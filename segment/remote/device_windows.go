package remote

import "io/fs"

// sameDevice reports false, because a FileInfo does not name its volume on Windows.
func sameDevice(_, _ fs.FileInfo) bool { return false }
