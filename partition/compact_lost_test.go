package partition

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
	"github.com/balsa-broker/balsa/protocol/record"
)

// Compaction has removed the marker of an aborted transaction that the newest checkpoint still lists. Then the state
// file, which has the compacted offset, is unreadable once and is rewritten, either by an append or because the same
// start fails for another reason. The producer's later committed records must stay visible, and survive the next
// compaction.
func TestCompactedStateLost(t *testing.T) {
	for _, appends := range []bool{true, false} {
		t.Run(fmt.Sprintf("appends=%v", appends), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { compactedStateLost(t, appends) })
		})
	}
}

func compactedStateLost(t *testing.T, appends bool) {
	c := newTestCluster(t, 1)
	compactTopic(c)
	m := c.members[0]
	m.dir = "/data/topic-0"
	disk := crashfs.New(1)
	c.fs = func(*member) vfs.FS { return disk }
	kill := func() {
		next := disk.Kill()
		m.dead = true
		c.stop(m)
		disk, m.dead = next, false
	}
	c.startAll()
	c.leader()
	seq := int32(0)
	put := func(key string) {
		b := record.Builder{Transactional: true, HasProducer: true, ProducerID: 7, BaseSequence: seq}
		b.Add(1000, []byte(key), []byte("v"))
		c.appendTxn(m, b.Build())
		seq++
	}
	put("aborted")
	marker := c.mark(m, Marker{ProducerID: 7})
	for i := range 2 * rememberedBatches {
		put(fmt.Sprint(i))
	}
	c.mark(m, Marker{ProducerID: 7, Commit: true})
	// The last pass came too soon after the purge command, so the state on disk does not have that horizon yet.
	for c.roll(m); m.p.log.Cleaned().Horizon <= marker; c.clean(m) {
		time.Sleep(2 * time.Minute)
		c.purge()
	}
	eachBatch(t, m.p, m.p.HighWatermark(), func(b record.Batch) {
		if b.BaseOffset() == marker {
			t.Fatal("the marker is there")
		}
	})
	kill()
	failed := map[string]bool{}
	disk.SetHook(func(op crashfs.Op, name string) error {
		lost := strings.HasSuffix(name, "/state") || !appends && strings.HasSuffix(name, checkpointSuffix)
		if op == crashfs.OpRead && lost && !failed[name] {
			failed[name] = true
			return syscall.EIO
		}
		return nil
	})
	if appends {
		c.start(m)
		c.leader()
		c.append(m, keyedBatch("other", "y"))
		kill()
	} else if _, err := Open(c.options(m)); err == nil {
		t.Fatal("no checkpoint was read")
	}
	disk.SetHook(nil)
	c.start(m)
	c.leader()
	if got, err := m.p.AbortedTxns(0, m.p.HighWatermark()); err != nil || len(got) > 0 {
		t.Errorf("aborted: %v, %v", got, err)
	}
	c.append(m, keyedBatch("other", "z"))
	c.settleAll(m)
	got := visible(t, m.p, m.p.HighWatermark())
	for i := range 2 * rememberedBatches {
		if len(find(got, fmt.Sprint(i))) != 1 {
			t.Errorf("of key %d there is %v", i, find(got, fmt.Sprint(i)))
		}
	}
	c.stopAll()
}
