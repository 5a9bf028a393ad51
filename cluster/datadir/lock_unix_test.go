//go:build unix

package datadir

import (
	"testing"

	"golang.org/x/sys/unix"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// A program that embeds a broker may start a process at any time. That process briefly has a copy of each descriptor.
func TestReleaseUnlocksWhileTheDescriptorHasACopy(t *testing.T) {
	dir := t.TempDir()
	held, err := Lock(dir)
	testkit.Must(t, err)
	inherited, err := unix.Dup(int(held.lock.Fd()))
	testkit.Must(t, err)
	defer func() { testkit.Must(t, unix.Close(inherited)) }()
	held.Release()

	held, err = Lock(dir)
	testkit.Must(t, err)
	held.Release()
}
