package history

import (
	"hash/crc32"
)

// Consumer is one reader. Its methods must be called from a single goroutine.
type Consumer struct {
	h    *History
	name int32
	next map[int32]int64 // the offset that must come next, by partition
	last map[int32]int32 // the operation that last updated c.next, by partition
	poll Pending
}

// Consumer returns a new consumer with the given name. Call Assign before it reads a partition.
func (h *History) Consumer(name string) *Consumer {
	return &Consumer{h: h, name: h.name(name), next: map[int32]int64{}, last: map[int32]int32{}}
}

// Assign records that the consumer starts reading a partition at an offset: initially, or after a rebalance, seek or
// reset. With offset -1, the next record may have any offset.
func (c *Consumer) Assign(partition int32, offset int64) {
	p := c.h.invoke(op{action: assign, process: c.name, partition: partition, offset: offset})
	p.OK(offset)
	c.next[partition], c.last[partition] = offset, p.id
}

// BeginPoll starts a poll. Read reports its records, and EndPoll ends it.
func (c *Consumer) BeginPoll() { c.poll = c.h.invoke(op{action: poll, process: c.name, partition: -1}) }

// EndPoll ends the poll.
func (c *Consumer) EndPoll() { c.poll.OK(-1) }

// Read records one record of the poll. The caller may reuse value afterwards.
func (c *Consumer) Read(partition int32, offset int64, value []byte) {
	h := c.h
	h.mu.Lock()
	defer h.mu.Unlock()
	if next, ok := c.next[partition]; !ok {
		h.found.add(h, "skip", []int32{c.poll.id}, "%s reads partition %d, which it was not assigned", h.names[c.name], partition)
	} else if next >= 0 && next != offset {
		kind := "skip"
		if offset < next {
			kind = "back"
		}
		h.found.add(h, kind, []int32{c.last[partition], c.poll.id}, "%s reads offset %d of partition %d where %d comes next",
			h.names[c.name], offset, partition, next)
	}
	c.next[partition], c.last[partition] = offset+1, c.poll.id
	h.see(partition, offset, value, c.poll.id)
}

// maxOffset limits offsets, so that a corrupt one cannot exhaust memory.
const maxOffset = 1 << 28

// see records a value at an offset, and reports a conflict with an earlier read of that offset. The caller holds h.mu.
func (h *History) see(partition int32, offset int64, value []byte, by int32) {
	now := cell{producer: alien, seq: int32(crc32.ChecksumIEEE(value)), op: by}
	producer, seq, err := Parse(value)
	if err == nil {
		now.producer, now.seq = int32(producer), int32(seq)
	} else {
		h.found.add(h, "alien", []int32{by}, "partition %d offset %d: %v", partition, offset, err)
	}
	if offset < 0 || offset > maxOffset {
		h.found.add(h, "alien", []int32{by}, "partition %d has an offset %d", partition, offset)
		return
	}
	column := h.seen[partition]
	for int64(len(column)) <= offset {
		column = append(column, nil)
	}
	h.seen[partition] = column
	if old := column[offset]; old == nil {
		column[offset] = &now
	} else if old.producer != now.producer || old.seq != now.seq {
		h.found.add(h, "inconsistent", []int32{old.op, by}, "partition %d offset %d was %s and is %s", partition, offset, old, &now)
	}
}
