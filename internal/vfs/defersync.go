package vfs

// DeferSync postpones the sync of f if f is in a staged directory, which is synced as a whole later (see package
// staging). If it returns false, the caller must sync f now.
func DeferSync(f File) bool {
	l, ok := f.(interface{ DeferSync() bool })
	return ok && l.DeferSync()
}
