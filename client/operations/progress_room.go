package operations

import (
	"fmt"
	"slices"

	"github.com/balsa-broker/balsa/internal/humanize"
)

// findCramped notes the new replicas whose remaining bytes do not fit on their disks. Their leaders pause these copies.
func (v *View) findCramped(states []PartitionState) {
	for i := range states {
		s := &states[i]
		for _, id := range s.Adding {
			n := v.node(id)
			left, known := s.Left(id)
			switch {
			case n == nil || !known || slices.Contains(s.InSync, id):
			case n.DiskFull:
				s.noRoom = append(s.noRoom, fmt.Sprintf("the disk of broker %d is full", id))
			case n.RoomBytes != nil && left > *n.RoomBytes:
				s.noRoom = append(s.noRoom,
					fmt.Sprintf("the disk of broker %d has room for only %s", id, humanize.Bytes(max(0, *n.RoomBytes))))
			}
		}
	}
}
