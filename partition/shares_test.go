package partition

import (
	"bytes"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/testkit"
)

// frames is Shares that keeps the frames that it has applied.
type frames struct {
	mu  sync.Mutex
	all []byte
}

func (f *frames) Apply(frame []byte) error { return f.Restore(append(f.Snapshot(), frame...)) }

func (f *frames) Snapshot() []byte {
	f.mu.Lock()
	defer f.mu.Unlock()
	return bytes.Clone(f.all)
}

func (f *frames) Restore(state []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.all = bytes.Clone(state)
	return nil
}

func proposeFrame(m *member, frame string, obsolete uint64) error {
	epoch, _ := m.p.Leading()
	return m.p.ProposeShares(epoch, []byte(frame), obsolete, time.Minute).Result().Err
}

func framesOf(m *member) string { return string(m.p.Shares().Snapshot()) }

// A partition without share groups keeps the old checkpoint format, and never requests a new directory format.
func TestNoSharesChangeNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.mod = func(o *Options) {
			o.Shares, o.BeforeShares = &frames{}, func() error { t.Error("the folder is marked"); return nil }
		}
		c.startAll()
		l := c.leader()
		c.fill(l, 1, 0, 5)
		with := stateOf(t, l.p)
		c.stopAll()
		c.mod = nil
		c.startAll()
		if _, err := decodeCheckpoint(with); err != nil || with[11] != 3 || len(values(t, c.leader().p)) != 5 {
			t.Errorf("a checkpoint of version %d: %v", with[11], err)
		}
		c.stopAll()
	})
}

// Rule S1: no frame is stored before the data directory is marked.
func TestRuleS1FolderIsMarkedBeforeAFrame(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		var marks atomic.Bool
		c.mod = func(o *Options) {
			o.Shares = &frames{}
			o.BeforeShares = func() error {
				if !marks.Load() {
					return errors.New("the identity cannot be written")
				}
				return nil
			}
		}
		c.startAll()
		l := c.leader()
		if err := proposeFrame(l, "a", 0); !errors.Is(err, ErrStorage) {
			t.Errorf("without the mark: %v", err)
		}
		marks.Store(true)
		c.until("a frame is logged", func() bool { return c.leading() != nil && proposeFrame(l, "b", 0) == nil })
		if got := framesOf(l); got != "b" {
			t.Errorf("frames: %q", got)
		}
		c.stopAll()
	})
}

// Rule S1: retention deletes frames. A new replica gets their state from the leader's checkpoint, and marks its data
// directory first.
func TestRuleS1SharesTravelInCheckpoints(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		c.topic.SegmentBytes, c.topic.RetentionBytes = 500, 1000
		var marked sync.Map
		c.mod = func(o *Options) {
			self := o.Self
			o.Shares, o.BeforeShares = &frames{}, func() error { marked.Store(self, true); return nil }
		}
		c.startAll()
		l := c.leader()
		testkit.Must(t, proposeFrame(l, "a", 0))
		logged := l.p.Applied()
		c.fill(l, 1, 0, 40)
		c.until("the frame to be deleted", func() bool {
			c.retainAll()
			return l.p.Group().FirstIndex() > logged
		})
		added := c.joinNew()
		c.converge()
		if _, ok := marked.Load(added.r); !ok || framesOf(added) != "a" {
			t.Errorf("marked: %v; frames: %q", ok, framesOf(added))
		}
		c.stopAll()
		c.startAll()
		if got := framesOf(c.leader()); got != "a" {
			t.Errorf("after a restart: %q", got)
		}
		c.stopAll()
	})
}

// Rule S5: frames are removed only if a frame in a compacted segment declares them obsolete. Readers get the records
// around the remaining ones.
func TestRuleS5OnlyObsoleteFramesGo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newTestCluster(t, 1)
		compactTopic(c)
		c.mod = func(o *Options) { o.Shares = &frames{} }
		c.startAll()
		l := c.leader()
		step := func(frame string, obsolete uint64) uint64 {
			testkit.Must(t, proposeFrame(l, frame, obsolete))
			index := l.p.Applied()
			c.append(l, keyedBatch("old", frame))
			c.append(l, keyedBatch(frame, "v"))
			return index
		}
		a, b := step("a", 0), step("b", 0)
		step("c", a)
		c.roll(l)
		step("d", b) // in the active segment
		c.clean(l)
		added := c.joinNew()
		c.converge()
		if got := framesOf(added); got != "bcd" {
			t.Errorf("a new replica has applied %q", got)
		}
		var keys []string
		for _, r := range visible(t, l.p, l.p.LastStableOffset()) {
			keys = append(keys, r.key)
		}
		if !slices.Equal(keys, []string{"a", "b", "old", "c", "old", "d"}) {
			t.Errorf("keys: %v", keys)
		}
		c.stopAll()
	})
}
