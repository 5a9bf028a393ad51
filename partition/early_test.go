package partition

import (
	"bytes"
	"errors"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

// earlyEndpoint records the frames of the last early send.
type earlyEndpoint struct {
	*endpoint
	sent *atomic.Pointer[[]byte]
}

func (e earlyEndpoint) SendEarly(_, _, _ uint64, frames [][]byte) {
	all := bytes.Join(frames, nil)
	e.sent.Store(&all)
}

// A client is told that the disk is full only if no follower can have its batch.
func TestRule26SentEntriesAreNotReportedAsRejected(t *testing.T) {
	for failing, want := range map[crashfs.Op]error{crashfs.OpWrite: ErrDiskFull, crashfs.OpSync: ErrStorage} {
		synctest.Test(t, func(t *testing.T) {
			c := newTestCluster(t, 1)
			disks := c.disks()
			var sent atomic.Pointer[[]byte]
			c.mod = func(o *Options) {
				o.NewTransport = func(p *Group) (raft.Transport, error) { return earlyEndpoint{c.net.join(p), &sent}, nil }
			}
			c.startAll()
			l := c.leader()
			c.fill(l, 1, 0, 3)
			if stored, err := l.p.Group().Frame(l.p.Group().LastIndex()); err != nil || !bytes.Equal(stored, *sent.Swap(nil)) {
				t.Fatalf("the sent frame is not the stored one (%v)", err)
			}
			disks[l].SetHook(func(op crashfs.Op, name string) error {
				if op == failing && strings.HasSuffix(name, ".log") {
					return syscall.ENOSPC
				}
				return nil
			})
			l.dead = true
			err := l.p.Append(batch(1, -1, 0, 0, "x"), -1, time.Minute).Result().Err
			if !errors.Is(err, want) || (sent.Load() != nil) != (failing == crashfs.OpSync) {
				t.Errorf("got %v, want %v; sent: %v", err, want, sent.Load() != nil)
			}
			if NotStored(err) != (sent.Load() == nil) {
				t.Errorf("%v: NotStored is %v", err, NotStored(err))
			}
			disks[l].SetHook(nil)
			c.stopAll()
		})
	}
}
