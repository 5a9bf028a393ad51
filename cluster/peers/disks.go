package peers

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/replica"
	"github.com/balsa-broker/balsa/partition"
)

// maxLagEntries is how far a voter may lag behind the commit index and still be counted by MajorityHasSpace. Normal
// load causes a lag of up to this size.
const maxLagEntries = 512

// otherDisks is what the other brokers have reported about their disks.
type otherDisks struct {
	full      sync.Map     // set of the brokers that report a full disk
	fullCount atomic.Int32 // size of full
	sizes     sync.Map     // broker ID -> the capacity.Disk in its last ping
}

// recordPing records what another broker's ping reports about its disk.
func (d *otherDisks) recordPing(node int32, ping []byte) {
	d.recordSizes(node, ping)
	if len(ping) > 0 && ping[0] == 1 {
		if _, known := d.full.LoadOrStore(node, true); !known {
			d.fullCount.Add(1)
		}
	} else if _, known := d.full.LoadAndDelete(node); known {
		d.fullCount.Add(-1)
	}
}

// ForgetDisks drops what the brokers that are not among the given ones have reported about their disks.
func (pv *View) ForgetDisks(brokers map[int32]*meta.Broker) {
	forget := func(node, _ any) bool {
		if id := node.(int32); brokers[id] == nil {
			pv.others.recordPing(id, nil)
		}
		return true
	}
	pv.others.full.Range(forget)
	pv.others.sizes.Range(forget)
}

// OtherDiskFull reports whether any other broker is known to have a full disk.
func (pv *View) OtherDiskFull() bool { return pv.others.fullCount.Load() > 0 }

// FoundFull is DiskFull, except that it never waits for this broker's disk.
func (pv *View) FoundFull(node int32) bool {
	if node == pv.self {
		return pv.disk.FoundFull()
	}
	_, full := pv.others.full.Load(node)
	return full
}

// DiskFull reports whether a broker is known to have a full disk.
func (pv *View) DiskFull(node int32) bool {
	if node == pv.self {
		return pv.disk.IsFull()
	}
	return pv.FoundFull(node)
}

// MajorityHasSpace returns the brokers of the partition's voters that have a full disk. The result enough is true if no
// disk is full, or if a majority of the voters is alive, is nearly caught up and has space.
func (pv *View) MajorityHasSpace(r *replica.Local) (full []int32, enough bool) {
	p := r.Partition()
	if p == nil || (!pv.disk.IsFull() && !pv.OtherDiskFull()) {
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

// CheckDisks returns an error if a partition that this broker leads must reject produce requests. Unless a majority of
// the voters has space, new records would use up the remaining space on the full disks. Then nothing could be
// committed, not even the retention commands that free space.
func (pv *View) CheckDisks(r *replica.Local) error {
	full, enough := pv.MajorityHasSpace(r)
	if enough && !slices.Contains(full, pv.self) {
		return nil
	}
	return fmt.Errorf("%w: on brokers %v", partition.ErrDiskFull, full)
}
