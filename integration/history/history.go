// Package history records what producers, consumers and admin clients did and saw on one topic, and finds violations of
// the log's guarantees, in the manner of Jepsen's Kafka workload. Each violation names the operations that prove it.
// The package is independent of any client, so real and simulated clients use it alike.
//
// The kinds of violations are:
//
//	lost          a record was acknowledged or read, and the log continues past its offset without it
//	unseen        a record was acknowledged, and the log ends below its offset
//	duplicate     one value is stored at two offsets
//	inconsistent  one offset has two values, or was acknowledged twice
//	skip, back    within one assignment, a consumer's next record does not have the next offset
//	order         a producer's records are stored in a different order than they were sent
//	send-order    a producer's acknowledged offsets in a partition do not increase
//	failed-seen   a record is stored although its send definitely failed
//	alien         a value was read that no producer sent
//	log-start     the log starts below an acknowledged DeleteRecords, or above every requested one
//
// Linearizable additionally checks small histories for linearizability.
package history

import (
	"fmt"
	"sync"
	"time"
)

// Outcome is the result of an operation as seen by its client.
type Outcome uint8

// A send with the outcome Unknown may have been stored. A send with the outcome Failed has not been stored and never
// will be.
const (
	Unknown Outcome = iota
	OK
	Failed
)

func (o Outcome) String() string { return [...]string{"unknown", "ok", "failed"}[o] }

type action uint8

const (
	send action = iota
	poll
	assign
	deleteBelow
	endOffset
)

// op is one operation. Times count from the start of the history, and end is 0 until the operation returns.
type op struct {
	action     action
	outcome    Outcome
	process    int32 // the producer of a send; otherwise an index into History.names
	seq        int32
	partition  int32
	offset     int64
	begin, end time.Duration
}

// cell identifies the record at an offset, and the poll that first saw it.
type cell struct{ producer, seq, op int32 }

// alien is the value of cell.producer for a record that no producer sent. cell.seq then holds the record's checksum.
const alien = -1

// History records the operations on one topic. It is safe for concurrent use, and grows by about 100 bytes per record.
type History struct {
	mu      sync.Mutex
	started time.Time
	ops     []op
	names   []string
	seen    map[int32][]*cell // by partition and offset
	found   findings
}

// New returns an empty history that begins now.
func New() *History { return &History{started: time.Now(), seen: map[int32][]*cell{}} }

// Pending is an operation that has started. Call one of OK, Failed and Unknown once, or none if the operation never
// returns.
type Pending struct {
	h  *History
	id int32
}

func (h *History) invoke(o op) Pending {
	h.mu.Lock()
	defer h.mu.Unlock()
	o.begin = time.Since(h.started)
	h.ops = append(h.ops, o)
	return Pending{h, int32(len(h.ops) - 1)}
}

func (p Pending) end(outcome Outcome, offset int64) {
	p.h.mu.Lock()
	defer p.h.mu.Unlock()
	o := &p.h.ops[p.id]
	o.outcome, o.end = outcome, max(time.Since(p.h.started), 1)
	if offset >= 0 {
		o.offset = offset
	}
}

// OK records that the operation succeeded. offset is the offset of a sent record or the reported end offset, and -1 for
// a deletion.
func (p Pending) OK(offset int64) { p.end(OK, offset) }

// Failed records that the operation had no effect and never will.
func (p Pending) Failed() { p.end(Failed, -1) }

// Unknown records that the operation may have taken effect, or may still do so.
func (p Pending) Unknown() { p.end(Unknown, -1) }

// Send records the start of sending Value(producer, seq, ...). Each producer must call it in the order of seq.
func (h *History) Send(producer, seq int, partition int32) Pending {
	return h.invoke(op{action: send, process: int32(producer), seq: int32(seq), partition: partition, offset: -1})
}

// Delete records the start of a DeleteRecords request that deletes the records below offset.
func (h *History) Delete(admin string, partition int32, offset int64) Pending {
	return h.invoke(op{action: deleteBelow, process: h.name(admin), partition: partition, offset: offset})
}

// End records the start of a ListOffsets request for the latest offset. Pass the returned offset to Pending.OK.
func (h *History) End(admin string, partition int32) Pending {
	return h.invoke(op{action: endOffset, process: h.name(admin), partition: partition, offset: -1})
}

func (h *History) name(s string) int32 {
	h.mu.Lock()
	defer h.mu.Unlock()
	for i, n := range h.names {
		if n == s {
			return int32(i)
		}
	}
	h.names = append(h.names, s)
	return int32(len(h.names) - 1)
}

// Count returns the number of acknowledged sends so far.
func (h *History) Count() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := 0
	for _, o := range h.ops {
		if o.action == send && o.outcome == OK {
			n++
		}
	}
	return n
}

// Operations returns the number of operations begun so far.
func (h *History) Operations() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.ops)
}

// describe formats an operation for Violation.Proof.
func (h *History) describe(id int32) string {
	o := h.ops[id]
	what := ""
	switch o.action {
	case send:
		what = fmt.Sprintf("producer %d sends %d:%d to partition %d", o.process, o.process, o.seq, o.partition)
		if o.outcome == OK {
			what += fmt.Sprintf(", stored at %d", o.offset)
		}
	case poll:
		what = h.names[o.process] + " polls"
	case assign:
		what = fmt.Sprintf("%s starts reading partition %d at %d", h.names[o.process], o.partition, o.offset)
	case deleteBelow:
		what = fmt.Sprintf("%s deletes partition %d below %d", h.names[o.process], o.partition, o.offset)
	case endOffset:
		what = fmt.Sprintf("%s asks for the end of partition %d: %d", h.names[o.process], o.partition, o.offset)
	}
	end := "never returned"
	if o.end > 0 {
		end = fmt.Sprintf("%.3fs %v", o.end.Seconds(), o.outcome)
	}
	return fmt.Sprintf("#%d %s [%.3fs, %s]", id, what, o.begin.Seconds(), end)
}
