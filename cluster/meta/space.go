package meta

import (
	"slices"

	"github.com/balsa-broker/balsa/internal/capacity"
)

// Space is what the placement of existing partitions must know beyond the metadata. In the zero value, everything fits.
type Space struct {
	Disks capacity.Disks         // as they will be after the moves in progress
	Sizes map[PartitionKey]int64 // the bytes of one replica; a missing partition counts as empty
}

// A Replacer chooses the targets of moves by the rules of Evacuate, but among the disks that have room, and in
// proportion to their sizes. It counts its own choices.
type Replacer struct {
	img   *Image
	loads []load
	sizes map[PartitionKey]int64
}

// NewReplacer returns a Replacer that uses the live brokers that are not drained.
func NewReplacer(img *Image, alive func(int32) bool, space Space) *Replacer {
	loads, _ := img.loads(alive)
	addDisks(loads, space.Disks)
	return &Replacer{img: img, loads: loads, sizes: space.Sizes}
}

// Replace returns the command that moves a partition's replica off a broker, or false if no broker has room for it. The
// broker must be among p.Nodes.
func (r *Replacer) Replace(t *Topic, p *Partition, node int32) (SetReplicas, bool) {
	bytes := r.sizes[PartitionKey{t.ID, p.ID}]
	to := r.img.pickTarget(r.loads, p, node, bytes)
	if to == nil {
		return SetReplicas{}, false
	}
	to.disk = to.disk.After(bytes)
	return p.replaced(t, slices.Index(p.Nodes(), node), to), true
}
