package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/vfs"
	"github.com/balsa-broker/balsa/partition"
)

// diskGuard monitors free space on the data disk. Produce requests are rejected when free space falls below a threshold
// (the field mark), and accepted again at 125 % of the threshold (safety rule 14). Other work continues, and leadership
// moves to brokers that have space (see Balancer). Near the threshold, appends trigger additional checks, because a
// fast producer could fill the disk between two periodic checks.
type diskGuard struct {
	fs        vfs.FS
	dir       string
	minFree   func(total int64) int64
	full      atomic.Bool
	tight     atomic.Bool // free space is within lowSpaceMargin of the threshold
	reserved  atomic.Bool // followers must reject client records; see checkLocked
	exhausted atomic.Bool // free space is below an eighth of the threshold
	checkedAt atomic.Int64
	fullSince atomic.Int64 // when the disk was first found full

	free, total, mark atomic.Int64 // as of the last check

	others     sync.Map     // set of the other brokers that report a full disk
	othersFull atomic.Int32 // size of others
	sizes      sync.Map     // broker ID -> the capacity.Disk in its last ping

	mu sync.Mutex // serializes checks
}

const (
	diskCheckTight = 10 * time.Millisecond
	lowSpaceMargin = 1 << 30
	// reserveAfter is how long a disk must be full before followers reject client records. In that time, leaders learn
	// that the disk is full and followers store the entries in flight.
	reserveAfter = time.Second
	// exhaustedShare divides the threshold into the free space below which a follower stores no client records at all.
	exhaustedShare = 8
	// maxLagEntries is how far a voter may lag behind the commit index and still be counted by MajorityHasSpace. Normal
	// load causes a lag of up to this size.
	maxLagEntries = 512
)

// isFull reports whether produce requests must be rejected.
func (d *diskGuard) isFull() bool {
	if d.tight.Load() && time.Now().UnixNano()-d.checkedAt.Load() >= int64(diskCheckTight) && d.mu.TryLock() {
		_, _, _ = d.checkLocked() // diskLoop reports errors
		d.mu.Unlock()
	}
	return d.full.Load()
}

// isTight reports whether space is too low for preallocation.
func (d *diskGuard) isTight() bool { return d.tight.Load() }

// needsSpace reports whether optional space should be freed. Its margin is half that of isTight, so that the freed
// space is not allocated again at once.
func (d *diskGuard) needsSpace() bool {
	return d.isTight() && d.free.Load() < d.mark.Load()+lowSpaceMargin/2
}

// reserveLeft returns how many bytes the followers may still use for records that block their groups.
func (d *diskGuard) reserveLeft() int64 { return d.free.Load() - d.mark.Load()/exhaustedShare }

func (d *diskGuard) check() (full bool, free uint64, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.checkLocked()
}

// checkLocked measures the free space and updates the flags. A full disk counts as full until free space reaches 125 %
// of the threshold.
//
// When free space falls below half of the threshold, followers reject client records (d.reserved). This keeps enough
// space for this broker to become leader if another broker fails. The rejection begins only after the disk has been
// full for reserveAfter. Otherwise commands, including retention commands, would be stuck behind records that are in
// flight.
func (d *diskGuard) checkLocked() (full bool, free uint64, err error) {
	defer func() {
		d.reserved.Store(d.full.Load() && d.free.Load() < d.mark.Load()/2 &&
			d.checkedAt.Load()-d.fullSince.Load() >= int64(reserveAfter))
	}()
	d.checkedAt.Store(time.Now().UnixNano())
	if !d.full.Load() {
		d.fullSince.Store(d.checkedAt.Load()) // in case this check finds the disk full
	}
	free, total, err := d.fs.Free(d.dir)
	if err != nil {
		return d.full.Load(), 0, err
	}
	mark := d.minFree(int64(total))
	d.tight.Store(int64(free) < mark+lowSpaceMargin)
	d.exhausted.Store(int64(free) < mark/exhaustedShare)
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

// watch checks the free space frequently while the disk is nearly full. Appends on followers do not trigger a check,
// and a fast producer could fill the disk between two checks of diskLoop.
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

// ping returns the payload of a ping. The payload is one byte if the disk is full. Otherwise it is empty, like the
// pings of older brokers. ping uses the result of the last check, so that it never waits for the disk.
func (d *diskGuard) ping() []byte {
	if d.full.Load() {
		return []byte{1}
	}
	return nil
}

// recordPing records what another broker's ping reports about its disk.
func (d *diskGuard) recordPing(node int32, ping []byte) {
	d.recordSizes(node, ping)
	if len(ping) > 0 && ping[0] == 1 {
		if _, known := d.others.LoadOrStore(node, true); !known {
			d.othersFull.Add(1)
		}
	} else if _, known := d.others.LoadAndDelete(node); known {
		d.othersFull.Add(-1)
	}
}

// DiskFull reports whether a broker is known to have a full disk.
func (pv *peerView) DiskFull(node int32) bool {
	if node == pv.self {
		return pv.disk.isFull()
	}
	_, full := pv.disk.others.Load(node)
	return full
}

// MajorityHasSpace returns the brokers of the partition's voters that have a full disk. The result enough is true if no
// disk is full, or if a majority of the voters is alive, is nearly caught up and has space.
func (pv *peerView) MajorityHasSpace(r *replica.Local) (full []int32, enough bool) {
	p := r.Partition()
	if p == nil || !pv.disk.isFull() && pv.disk.othersFull.Load() == 0 {
		return nil, true
	}
	voters, room := r.Voters(), 0
	for _, v := range voters {
		if pv.DiskFull(v.Node) {
			full = append(full, v.Node)
			continue
		}
		match, _, heard := r.Progress(v.ID)
		caughtUp := (heard && match+maxLagEntries >= p.Group().Committed()) || p.Followers().PresumedInSync(v)
		if v == r.Self || (pv.Alive(v.Node) && caughtUp) {
			room++
		}
	}
	return full, len(full) == 0 || room > len(voters)/2
}

// diskFull returns an error if a partition that this broker leads must reject produce requests. Unless a majority of
// the voters has space, new records would use up the remaining space on the full disks. Then nothing could be
// committed, not even the retention commands that free space.
func (pv *peerView) diskFull(r *replica.Local) error {
	full, enough := pv.MajorityHasSpace(r)
	if enough && !slices.Contains(full, pv.self) {
		return nil
	}
	return fmt.Errorf("%w: on brokers %v", partition.ErrDiskFull, full)
}

// forgetRemoved drops the disk state and the addresses of brokers that were removed from the cluster. It keeps the data
// of brokers that are merely down.
func (n *Node) forgetRemoved() {
	brokers := n.Image().Brokers
	if n.replicas.Current.Load() { // older metadata may lack brokers that have joined since
		n.peers.gossip.Forget(func(node int32) bool { return brokers[node] == nil })
	}
	forget := func(node, _ any) bool {
		if id := node.(int32); brokers[id] == nil {
			n.disk.recordPing(id, nil)
		}
		return true
	}
	n.disk.others.Range(forget)
	n.disk.sizes.Range(forget)
}

// diskLoop periodically checks the free space. It also stops the broker if the data directory no longer exists.
func (n *Node) diskLoop(ctx context.Context) {
	failed, was, wasReserved := false, false, false
	for {
		if err := n.store.folder.Check(n.opt.FS); err != nil {
			n.log.Error("The broker stops: its data directory is missing", "err", err)
			go n.opt.OnFailure(err) // OnFailure may call Close, which waits for this goroutine
			return
		}
		full, free, err := n.disk.check()
		switch {
		case err != nil && !failed:
			failed = true
			n.log.Warn("Free space is unknown", "folder", n.opt.DataDir, "err", err)
		case full && !was:
			n.log.Error("The data disk is nearly full: produce requests are rejected, and leadership moves to other brokers",
				"folder", n.opt.DataDir, "free_bytes", free)
		case !full && was:
			n.log.Info("The data disk has free space again: produce requests are accepted",
				"folder", n.opt.DataDir, "free_bytes", free)
		}
		was = full
		n.store.journal.Trim(n.disk.needsSpace())
		n.forgetRemoved()
		reserved := n.disk.reserved.Load()
		if reserved || wasReserved { // the last pass tells the leaders that there is space again
			n.fullFollowers.tendFullFollowers(ctx)
		}
		wasReserved = reserved
		if retry.Sleep(ctx, n.timing.Disk) != nil {
			return
		}
	}
}
