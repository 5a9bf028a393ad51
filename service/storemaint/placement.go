package storemaint

import "context"

// checkPlacement returns a warning if the store is a directory on one of the broker's own file systems, and records it
// for the status. No marker protects a mount point that was not mounted when the cluster first started.
func (k *Service) checkPlacement(ctx context.Context) (warning string) {
	const advice = ", and would be lost with it. If the directory is a mount point, its file system is not mounted"
	switch {
	case k.store.OnFileSystemOf(ctx, k.node.Config().DataDir()):
		warning = "the object store is on the file system of the data directory" + advice
	case k.store.OnFileSystemOf(ctx, "/"):
		warning = "the object store is on the root file system" + advice
	}
	k.mu.Lock()
	changed := warning != k.placement
	k.placement = warning
	k.mu.Unlock()
	if changed && warning != "" {
		k.o.Logger.Warn("the object store is on a local file system", "location", k.store.Location())
	}
	return warning
}
