//go:build !unix

package install

import "context"

// Lock does nothing on this system, so installations must not overlap.
func Lock(context.Context, string) (unlock func(), err error) { return func() {}, nil }
