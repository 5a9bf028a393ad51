package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/partition"
)

// diskGuard watches the room on the data disk: produce is refused below a mark, and taken again when there is clearly
// more (safety rule 14). All else goes on meanwhile, and brokers with room take the leaderships over (drain.go). Near the mark
// it looks again as appends come: a fast producer fills what is left between two looks.
type diskGuard struct {
	fs        vfs.FS
	dir       string
	minFree   func(total int64) int64
	full      atomic.Bool
	tight     atomic.Bool // within lowSpaceMargin of the mark
	reserved  atomic.Bool // followers are to store no clients' records, see checkLocked
	checkedAt atomic.Int64
	fullSince atomic.Int64 // when it was first seen to be full

	free, total, mark atomic.Int64 // as of the last look, for the metrics

	others     sync.Map     // the brokers that say that their disk is full
	othersFull atomic.Int32 // how many they are

	mu sync.Mutex // held by a look
}

const (
	diskCheckTight = 10 * time.Millisecond
	lowSpaceMargin = 1 << 30
	// reserveAfter is how long after a disk became full leaders know of it, and what was in flight is stored.
	reserveAfter = time.Second
	// maxLagEntries is how far behind what is committed a voter may be that is counted on: as far as load keeps some.
	maxLagEntries = 512
)

// isFull says whether produce is to be refused.
func (d *diskGuard) isFull() bool {
	if d.tight.Load() && time.Now().UnixNano()-d.checkedAt.Load() >= int64(diskCheckTight) && d.mu.TryLock() {
		_, _, _ = d.checkLocked() // the loop reports errors
		d.mu.Unlock()
	}
	return d.full.Load()
}

// isTight says that space is not to be taken ahead of its use.
func (d *diskGuard) isTight() bool { return d.tight.Load() }

// check looks once.
func (d *diskGuard) check() (full bool, free uint64, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.checkLocked()
}

// checkLocked looks at the free space and sets the flags. It has hysteresis: a quarter above the mark ends a full disk.
//
// The room below half of the mark is reserved: without it nobody could lead when another broker is lost. It is not reserved in the first
// second of a full disk. Commands, also those of retention, would wait behind the records that are in flight.
func (d *diskGuard) checkLocked() (full bool, free uint64, err error) {
	defer func() {
		d.reserved.Store(d.full.Load() && d.free.Load() < d.mark.Load()/2 && d.checkedAt.Load()-d.fullSince.Load() >= int64(reserveAfter))
	}()
	d.checkedAt.Store(time.Now().UnixNano())
	if !d.full.Load() {
		d.fullSince.Store(d.checkedAt.Load()) // should it be full now
	}
	free, total, err := d.fs.Free(d.dir)
	if err != nil {
		return d.full.Load(), 0, err
	}
	mark := d.minFree(int64(total))
	d.tight.Store(int64(free) < mark+lowSpaceMargin)
	d.free.Store(int64(free))
	d.total.Store(int64(total))
	d.mark.Store(mark)
	switch {
	case mark <= 0:
		d.full.Store(false)
	case int64(free) < mark:
		d.full.Store(true)
	case int64(free) >= mark+mark/4:
		d.full.Store(false)
	}
	return d.full.Load(), free, nil
}

// watch looks again and again while the disk is nearly full. Appends read only the flags, and a fast producer fills what is left between
// two looks of diskLoop.
func (d *diskGuard) watch(ctx context.Context, idle time.Duration) {
	for {
		wait := idle
		if d.tight.Load() {
			wait = min(idle, diskCheckTight)
		}
		if retry.Sleep(ctx, wait) != nil {
			return
		}
		if d.tight.Load() {
			_, _, _ = d.check() // diskLoop reports errors
		}
	}
}

// ping is what the others are told with each ping: nothing, as by brokers from before, or that the disk is full. As of the last
// look: a ping does not wait for a disk.
func (d *diskGuard) ping() []byte {
	if d.full.Load() {
		return []byte{1}
	}
	return nil
}

// recordPing takes another broker's ping.
func (d *diskGuard) recordPing(node int32, ping []byte) {
	if len(ping) > 0 && ping[0] == 1 {
		if _, known := d.others.LoadOrStore(node, true); !known {
			d.othersFull.Add(1)
		}
	} else if _, known := d.others.LoadAndDelete(node); known {
		d.othersFull.Add(-1)
	}
}

// DiskFull says whether a broker's disk is full, as far as is known here.
func (n *Node) DiskFull(node int32) bool {
	if node == n.self {
		return n.disk.isFull()
	}
	_, full := n.disk.others.Load(node)
	return full
}

// majorityHasSpace says which voters' disks are full, and whether a majority of the voters lives, has what is committed and room for more.
func (d *diskGuard) majorityHasSpace(node clusterView, r *replica) (full []int32, enough bool) {
	p := r.Partition()
	if p == nil || !d.isFull() && d.othersFull.Load() == 0 {
		return nil, true
	}
	voters, room := r.Voters(), 0
	for _, v := range voters {
		if node.DiskFull(v.Node) {
			full = append(full, v.Node)
			continue
		}
		match, _, heard := r.progress(v.ID)
		if v == r.Self || node.Alive(v.Node) && heard && match+maxLagEntries >= p.Committed() {
			room++
		}
	}
	return full, len(full) == 0 || room > len(voters)/2
}

// diskFull says why a partition that is led here takes no produce. Without a majority that has room it would use up what the
// full disks keep for commands: nothing could be committed any more, not even retention, which makes room.
func (n *Node) diskFull(r *replica) error {
	full, enough := n.disk.majorityHasSpace(n, r)
	if enough && !slices.Contains(full, n.self) {
		return nil
	}
	return fmt.Errorf("%w: on brokers %v", partition.ErrDiskFull, full)
}

// followLogStarts has the followers here delete what their leaders have let go. It asks, as the commands that say so may lie behind records
// that were refused.
func (n *Node) followLogStarts(ctx context.Context) {
	followers := map[meta.PartitionKey]*partition.Partition{}
	for _, r := range n.replicas.open() {
		if p, leads := r.led(); p != nil && !leads {
			followers[r.key] = p
		}
	}
	for k, o := range n.Offsets(ctx, slices.Collect(maps.Keys(followers))) {
		followers[k].FollowStart(o.Start)
	}
}

// forgetRemoved forgets the disks and the addresses of brokers that were taken out of the cluster. One that is merely gone comes back.
func (n *Node) forgetRemoved() {
	brokers := n.Image().Brokers
	if n.replicas.current.Load() { // older metadata may lack brokers that have joined since
		n.gossip.Forget(func(node int32) bool { return brokers[node] == nil })
	}
	n.disk.others.Range(func(node, _ any) bool {
		if id := node.(int32); brokers[id] == nil {
			n.disk.recordPing(id, nil)
		}
		return true
	})
}

// diskLoop looks at the data disk: how much room it has, and whether the data folder is still there. A broker without its folder ends.
func (n *Node) diskLoop(ctx context.Context) {
	failed, was := false, false
	for {
		if err := n.store.folder.Check(n.opt.FS); err != nil {
			n.log.Error("The broker stops: its data folder is gone", "err", err)
			go n.opt.OnFailure(err) // it may close the node, which waits for this
			return
		}
		full, free, err := n.disk.check()
		switch {
		case err != nil && !failed:
			failed = true
			n.log.Warn("Free space is unknown", "folder", n.opt.DataDir, "err", err)
		case full && !was:
			n.log.Error("The data disk is nearly full: produce is refused, and brokers with room take leaderships over", "folder", n.opt.DataDir, "free_bytes", free)
		case !full && was:
			n.log.Info("The data disk has room again: produce is taken", "folder", n.opt.DataDir, "free_bytes", free)
		}
		was = full
		n.forgetRemoved()
		if n.disk.reserved.Load() {
			n.followLogStarts(ctx)
		}
		if retry.Sleep(ctx, n.timing.Disk) != nil {
			return
		}
	}
}
