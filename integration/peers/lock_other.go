//go:build !unix

package peers

import "context"

// lockInstall does nothing on this system, so installations must not overlap.
func lockInstall(context.Context, string) (unlock func(), err error) { return func() {}, nil }
