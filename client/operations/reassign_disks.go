package operations

import (
	"fmt"

	"github.com/balsa-broker/balsa/internal/capacity"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// This file relates a plan to the brokers' disks.

// disk returns what a broker has reported about its disk. Apache Kafka has no mark.
func (n *Node) disk() capacity.Disk {
	disk := capacity.Disk{Full: n.DiskFull}
	if n.FreeBytes == nil || n.DiskBytes == nil {
		return disk
	}
	disk.SizeBytes = *n.DiskBytes
	disk.FreeBytes = *n.FreeBytes
	if n.MinFreeBytes != nil {
		disk.MarkBytes = *n.MinFreeBytes
	}
	return disk
}

// plannedDisks returns the disks as they will be after the running moves of the view's partitions.
func (v *View) plannedDisks() capacity.Disks {
	incoming := stillToCopy(v.Partitions)
	disks := capacity.Disks{}
	for i := range v.Nodes {
		n := &v.Nodes[i]
		disks[n.ID] = n.disk().After(incoming[n.ID])
	}
	return disks
}

// stillToCopy returns the bytes that each broker will receive from the running moves of these partitions.
func stillToCopy(states []PartitionState) map[int32]int64 {
	incoming := map[int32]int64{}
	for i := range states {
		s := &states[i]
		for _, id := range s.Adding {
			incoming[id] += max(0, s.Size()-s.Sizes[id])
		}
	}
	return incoming
}

// warnOfDisks compares the bytes that each broker receives with its room. Replicas that leave the broker are not
// subtracted, because they may be deleted last. The map has the bytes that are on their way already.
func (p *MovePlan) warnOfDisks(v *View, underway map[int32]int64) {
	incoming := map[int32]int64{}
	for _, m := range p.Moves {
		for _, id := range m.Added {
			incoming[id] += max(0, m.state.Size()-m.state.Sizes[id])
		}
	}
	for i := range v.Nodes {
		n := &v.Nodes[i]
		size, receives := incoming[n.ID]
		switch disk := n.disk(); {
		case receives && !disk.After(underway[n.ID]).Fits(size):
			p.Warnings = append(p.Warnings, n.shortageText(size, underway[n.ID]))
		case size > 0 && !disk.Known():
			p.Warnings = append(p.Warnings, fmt.Sprintf("broker %d did not report its free space", n.ID))
		}
	}
	p.warn("no broker reported the size of %s, so the total may be too low",
		p.where(func(m *Move) bool { return m.SizeUnknown }))
}

// shortageText describes a broker that has no room for the bytes of a plan and of the running moves.
func (n *Node) shortageText(planned, underway int64) string {
	text := fmt.Sprintf("the disk of broker %d is full", n.ID)
	if disk := n.disk(); !disk.Full {
		text = fmt.Sprintf("broker %d receives %s", n.ID, humanize.Bytes(planned))
		if underway > 0 {
			text += fmt.Sprintf(", and %s from running moves", humanize.Bytes(underway))
		}
		text += ", but has room for only " + humanize.Bytes(max(0, disk.RoomBytes()))
		if disk.MarkBytes > 0 {
			text += fmt.Sprintf(": it has %s free, and rejects all records below %s (balsa.disk.min.free.bytes)",
				n.FreeText(), humanize.Bytes(disk.MarkBytes))
		}
	}
	if n.RoomBytes != nil { // Older versions and Apache Kafka copy until the disk is full.
		text += "; moves that do not fit wait until there is room"
	}
	return text
}
