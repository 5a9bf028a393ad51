package install

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/gofrs/flock"
)

// Lock waits until no other goroutine or process installs into dir. The lock ends with unlock, or with the
// process. Its file lies next to dir, so that dir can be replaced.
func Lock(ctx context.Context, dir string) (unlock func(), err error) {
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return nil, err
	}
	lock := flock.New(dir+".lock", flock.SetPermissions(0o644))
	if _, err := lock.TryLockContext(ctx, 100*time.Millisecond); err != nil {
		return nil, fmt.Errorf("wait for another installation into %s: %w", dir, err)
	}
	return func() { _ = lock.Unlock() }, nil
}
