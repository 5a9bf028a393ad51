package ledger

import (
	"fmt"

	"github.com/balsa-broker/balsa/internal/binfields"
)

// decoder decodes the items of a frame. Its method next stores each command in d.c, whose slices are valid until the
// following call.
type decoder struct {
	r       binfields.Reader
	c       Command
	session Session
	seq     uint64
	ranges  []Range
	list    []Admission
	follows bool // c.Ranges is one range, relative to the consumer's lastSettled
	err     error
}

// next decodes the next command. It returns false at the end of the data, or after an error, which it stores in d.err.
func (d *decoder) next() bool {
	for len(d.r.Rest) > 0 {
		item := d.r.Byte()
		if item == itemSession {
			broker := d.r.Varint()
			d.session = Session{Broker: int32(broker), Number: d.r.Uvarint()}
			d.seq = d.r.Uvarint()
			if int64(d.session.Broker) != broker {
				d.r.Fail()
			}
			if d.r.Bad {
				break
			}
			continue
		}
		d.c, d.follows = Command{Session: d.session, Seq: d.seq}, false
		if d.seq > 0 {
			d.seq++
		}
		if !d.command(item) || d.r.Bad {
			break
		}
		return true
	}
	if d.r.Bad {
		d.err = fmt.Errorf("%w: a truncated or invalid command", ErrCorrupt)
	}
	return false
}

func (d *decoder) command(item byte) bool {
	c, r := &d.c, &d.r
	switch item {
	case itemOpen:
		c.Kind = Open
	case itemAttach:
		c.Kind, c.Consumer = Attach, r.Uvarint()
		prefetch, flags := r.Uvarint(), r.Byte()
		c.Prefetch, c.Once, c.Exclusive = uint32(prefetch), flags&flagOnce != 0, flags&flagExclusive != 0
		if flags&flagPriority != 0 {
			priority := r.Varint()
			c.Priority = int32(priority)
			d.must(int64(c.Priority) == priority && priority != 0)
		}
		if flags&flagCredited != 0 && !c.Once {
			c.Credited, c.Drain, c.Limit = true, flags&flagDrain != 0, uint64(d.offset())
			flags &^= flagCredited | flagDrain
		}
		d.must(uint64(c.Prefetch) == prefetch && flags <= flagOnce|flagExclusive|flagPriority && c.Consumer > 0)
	case itemDetach:
		c.Kind, c.Consumer, c.Outcome = Detach, r.Uvarint(), Outcome(r.Byte())
		d.must(c.Outcome == Released || c.Outcome == Modified)
	case itemRemove:
		c.Kind, c.Reason = Remove, Reason(r.Byte())
		d.must(c.Reason <= ReasonDeliveryLimit)
		d.readRanges()
	case itemSet:
		c.Kind, c.Setting, c.Value = Set, Setting(r.Byte()), r.Varint()
		d.must(c.Setting > 0 && c.Setting < SettingsEnd)
	case itemAdmit, itemAdmitIDs:
		c.Kind, c.First = Admit, d.offset()
		d.readAdmissions(admitShift(item))
	case itemEndDelay, itemDiscard:
		c.Kind, c.Discard, c.First, c.Until = EndDelay, item == itemDiscard, d.offset(), r.Varint()
	case itemReschedule:
		c.Kind, c.First = Reschedule, d.offset()
		c.Until, c.Due = r.Varint(), d.offset()
	case itemRelocate:
		c.Kind, c.First = Relocate, d.offset()
		c.Until, c.Copy = r.Varint(), d.offset()
	case itemDeadLetter:
		c.Kind, c.First, c.Until = DeadLetterDelayed, d.offset(), r.Varint()
	default:
		c.Kind = Settle
		switch {
		case item >= itemSettle && item <= itemSettle+byte(Expired):
			c.Outcome, c.Consumer = Outcome(item-itemSettle), r.Uvarint()
		case item >= itemDelayed && item <= itemDelayed+byte(Expired):
			c.Outcome, c.Consumer, c.Due = Outcome(item-itemDelayed), r.Uvarint(), r.Varint()
		case item >= itemAnnotated && item <= itemAnnotated+byte(Expired):
			c.Outcome, c.Consumer, c.Annotations = Outcome(item-itemAnnotated), r.Uvarint(), readAnnotations(r)
		case item >= itemNext && item <= itemNext+byte(Expired):
			c.Outcome, c.Consumer = Outcome(item-itemNext), r.Uvarint()
			d.ranges = append(d.ranges[:0], Range{1, r.Uvarint() + 1})
			c.Ranges, d.follows = d.ranges, true
			return true
		default:
			d.err = fmt.Errorf("%w: command %d", ErrCorrupt, item)
			return false
		}
		d.readRanges()
	}
	return true
}

func (d *decoder) offset() int64 {
	offset := d.r.Uvarint()
	d.must(offset <= maxNumber)
	return int64(offset)
}

func (d *decoder) readAdmissions(shift byte) {
	n := d.r.Uvarint()
	d.must(n > 0 && n <= MaxRanges)
	d.list = d.list[:0]
	for ; n > 0 && !d.r.Bad; n-- {
		head := d.r.Uvarint()
		a := Admission{N: uint32(head >> shift), Discard: head&admitDiscard != 0}
		d.must(uint64(a.N) == head>>shift && a.N > 0)
		if head&admitPriority != 0 {
			a.Priority = d.r.Byte()
		}
		if head&admitDue != 0 {
			a.Due = d.r.Varint()
		}
		if head&admitKey != 0 {
			a.Key = d.r.Uint64()
		}
		if head&(1<<shift-1)&admitID != 0 {
			copy(a.ID[:], d.r.Bytes(len(a.ID)))
			a.At = d.offset()
		}
		d.list = append(d.list, a)
	}
	d.c.Admitted = d.list
}

func (d *decoder) must(ok bool) {
	if !ok {
		d.r.Fail()
	}
}

func (d *decoder) readRanges() {
	d.ranges = d.ranges[:0]
	before := uint64(0)
	for {
		first := before + uint64(d.r.Varint())
		n := d.r.Uvarint()
		before = first + n>>1
		if d.r.Bad || before < first || len(d.ranges) == MaxRanges {
			d.r.Fail()
			return
		}
		d.ranges = append(d.ranges, Range{first, before})
		if n&1 == 0 {
			d.c.Ranges = d.ranges
			return
		}
	}
}
