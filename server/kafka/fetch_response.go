package kafka

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/internal/buffers"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/protocol"
)

// changed reports whether an incremental response must include the partition. It also stores the reported offsets in
// the session.
func (r *fetchResult) changed() bool {
	sp := r.session
	hw, start := r.read.HighWatermark, r.read.LogStartOffset
	if r.code != 0 {
		sp.highWatermark = -1 // report the partition again once the error clears
		return true
	}
	changed := r.read.Bytes > 0 || r.read.Diverging || r.prefer >= 0 || hw != sp.highWatermark || start != sp.logStart
	sp.highWatermark, sp.logStart = hw, start
	return changed
}

// sendFetch encodes and sends the response:
//
//	throttle ms int32 · error int16, session id int32 (v7) · topics: name or id (v13)
//	  partitions: index int32, error int16, high watermark, last stable offset int64, log start int64 (v5),
//	    aborted transactions (nullable array: producer id, first offset int64), preferred read replica int32 (v11),
//	    records, tags: 0 diverging epoch, 1 current leader (v12)
//	tags: 0 node endpoints (v16)
func (k *conn) sendFetch(r *request, c *fetchCall) error {
	flex := flexibleRequest(protocol.Fetch, c.version)
	included := make([]*fetchResult, 0, len(c.results))
	for i := range c.results {
		res := &c.results[i]
		if res.session == nil || res.changed() || c.full {
			included = append(included, res)
		}
		if res.session != nil && res.read.Bytes > 0 {
			c.session.moveToEnd(res.session)
		}
	}
	if c.session != nil {
		c.session.reported(c.results)
	}
	total := 0
	for _, res := range included {
		total += res.read.Bytes
	}
	copied := total <= copyBelow
	if copied && total > 0 {
		bp := buffers.Get(total)
		defer buffers.Put(bp)
		k.copyRecords(included, (*bp)[:0])
	}
	sessionID := int32(0)
	if c.session != nil && c.s.sessions.alive(c.session) {
		sessionID = c.session.id
	}
	if c.session != nil {
		// Group the partitions by topic, because sessions reorder them.
		slices.SortStableFunc(included, func(a, b *fetchResult) int {
			if d := slices.Compare(a.part.id[:], b.part.id[:]); d != 0 {
				return d
			}
			return strings.Compare(a.part.name, b.part.name)
		})
	}

	e := encoder{b: k.out, flex: flex}
	k.out = nil
	at := len(e.b)
	e.i32(0)
	e.i32(r.header.CorrelationID)
	e.tags()
	e.i32(throttleMillis(c.throttle))
	if c.version >= 7 {
		e.i16(c.code)
		e.i32(sessionID)
	}
	topics := 0
	for i, res := range included {
		if i == 0 || !sameTopic(included[i-1], res) {
			topics++
		}
	}
	var pieces []piece
	elsewhere := 0
	e.array(topics)
	for i := 0; i < len(included); {
		j := i + 1
		for j < len(included) && sameTopic(included[i], included[j]) {
			j++
		}
		if c.version >= 13 {
			e.b = append(e.b, included[i].part.id[:]...)
		} else {
			e.string(included[i].part.name)
		}
		e.array(j - i)
		for ; i < j; i++ {
			res := included[i]
			k.s.m.failed(res.code)
			e.partition(c, res)
			e.bytesLen(res.read.Bytes)
			if res.read.Bytes > 0 {
				k.s.countFetched(res.part, res.read.Bytes)
				k.client.CountFetched(res.records(), res.read.Bytes)
			}
			if copied {
				e.b = append(e.b, res.copied...)
			} else if res.read.Bytes > 0 {
				pieces = append(pieces, piece{upTo: len(e.b), ranges: res.read.Ranges})
				elsewhere += res.read.Bytes
			}
			e.partitionTags(res)
		}
		e.tags()
	}
	if flex {
		e.endpoints(c.hints.brokers)
	}
	binary.BigEndian.PutUint32(e.b[at:], uint32(len(e.b)-at-protocol.FrameLenSize+elsewhere))
	k.countSent(len(e.b) - at + elsewhere)
	k.sendPieces(e.b, pieces)
	return nil
}

// copyRecords reads the records of a small response into buf. Nothing has been sent yet, so a read error fails only its
// partition.
func (k *conn) copyRecords(included []*fetchResult, buf []byte) {
	for _, res := range included {
		from := len(buf)
		for _, r := range res.read.Ranges {
			n := len(buf)
			buf = buf[:n+r.Len]
			if err := readFull(r.File, buf[n:], r.Pos); err != nil {
				k.log.Error("a range of a segment cannot be read",
					"file", r.File.Name(), "pos", r.Pos, "len", r.Len, "err", err)
				buf = buf[:from]
				res.read.Release()
				res.read = partition.ReadResult{}
				res.code = protocol.KafkaStorageError
				if res.session != nil {
					res.session.highWatermark = -1
				}
				break
			}
		}
		res.copied = buf[from:]
	}
}

func sameTopic(a, b *fetchResult) bool {
	return a.part.id == b.part.id && a.part.name == b.part.name
}

// partition appends the fields before the records.
func (e *encoder) partition(c *fetchCall, r *fetchResult) {
	hw, lso, start := r.read.HighWatermark, r.read.LastStableOffset, r.read.LogStartOffset
	if r.code != 0 && r.code != protocol.OffsetOutOfRange {
		hw, lso, start = -1, -1, -1
	}
	e.i32(r.part.partition)
	e.i16(r.code)
	e.i64(hw)
	e.i64(lso)
	if c.version >= 5 {
		e.i64(start)
	}
	if c.req.readCommitted {
		e.array(len(r.read.Aborted))
		for _, a := range r.read.Aborted {
			e.i64(a.ProducerID)
			e.i64(a.FirstOffset)
			e.tags()
		}
	} else {
		e.nullArray()
	}
	if c.version >= 11 {
		e.i32(r.prefer)
	}
}

func (e *encoder) partitionTags(r *fetchResult) {
	if !e.flex {
		return
	}
	n := 0
	if r.read.Diverging {
		n++
	}
	if r.hasHint {
		n++
	}
	e.uvarint(n)
	if r.read.Diverging {
		e.uvarint(0)
		e.uvarint(4 + 8 + 1)
		e.i32(r.read.DivergingEpoch)
		e.i64(r.read.DivergingEnd)
		e.tags()
	}
	if r.hasHint {
		e.uvarint(1)
		e.uvarint(4 + 4 + 1)
		e.i32(r.leader.Node)
		e.i32(r.leader.Epoch)
		e.tags()
	}
}

// endpoints appends the top-level tags.
func (e *encoder) endpoints(brokers []endpoint) {
	if len(brokers) == 0 {
		e.uvarint(0)
		return
	}
	in := encoder{flex: true}
	in.endpointList(brokers)
	e.uvarint(1)
	e.uvarint(0)
	e.uvarint(len(in.b))
	e.b = append(e.b, in.b...)
}
