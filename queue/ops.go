package queue

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	clusterwire "github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/fields"
	"github.com/balsa-broker/balsa/queue/ledger"
	"github.com/balsa-broker/balsa/queue/refusal"
)

// What a gateway asks the leader of a queue, or has it do. The call is topic (16), partition (4), one of these and its arguments. The
// answer is a status.
const (
	opCommands = 1 // commands of the gateway's session. Answered when they are committed
	opStatus   = 2 // nothing. Answered when a majority has confirmed the leader
	opPurge    = 3 // settle all ready messages
	opClose    = 4 // condition (varint): take no consumers any more, if the condition is met
	opReopen   = 5 // take consumers again
	opCancel   = 7 // offset (varint), or -1 and a message ID: remove delayed messages
	opGoOn     = 6 // epoch, session, consumer, number (varints): the gateway has room for messages behind this delivery
)

// status is what the leader says of a queue.
type status struct {
	session  uint64 // the latest session of the asking gateway
	last     uint64 // its last command
	open     bool
	closed   bool // the queue takes no consumers
	ready    int64
	held     int64
	members  int64 // consumers
	removed  int64 // by opPurge and opCancel
	refusals []unattached
}

// unattached names a consumer that the ledger has not attached, or that got nothing from a basic.get.
type unattached struct {
	consumer uint64
	reason   refusalReason
}

type refusalReason byte

const (
	refusedClosed refusalReason = iota + 1
	refusedExclusive
	refusedConsumers
	refusedTooMany
	refusedEmpty
)

func reasonOf(err error) refusalReason {
	switch {
	case errors.Is(err, ledger.ErrClosed):
		return refusedClosed
	case errors.Is(err, ledger.ErrExclusive):
		return refusedExclusive
	case errors.Is(err, ledger.ErrConsumers):
		return refusedConsumers
	}
	return refusedTooMany
}

func (r refusalReason) err(queue string) error {
	switch r {
	case refusedClosed:
		return refusal.Errorf(refusal.NotFound, "no queue '%s': it is being deleted", queue)
	case refusedExclusive:
		return refusal.Errorf(refusal.Forbidden, "queue '%s' has an exclusive consumer", queue)
	case refusedConsumers:
		return refusal.Errorf(refusal.Forbidden, "queue '%s' has consumers, so it takes no exclusive one", queue)
	case refusedEmpty:
		return errEmpty
	}
	return refusal.Errorf(refusal.Invalid, "queue '%s' has as many consumers as it can", queue)
}

var errEmpty = errors.New("queue: no message is ready")

func (st *status) append(b []byte) []byte {
	flags := byte(0)
	if st.open {
		flags |= 1
	}
	if st.closed {
		flags |= 2
	}
	b = append(b, flags)
	for _, n := range []uint64{st.session, st.last, uint64(st.ready), uint64(st.held), uint64(st.members), uint64(st.removed), uint64(len(st.refusals))} {
		b = binary.AppendUvarint(b, n)
	}
	for _, r := range st.refusals {
		b = append(binary.AppendUvarint(b, r.consumer), byte(r.reason))
	}
	return b
}

func readStatus(b []byte) (st status, err error) {
	r := fields.Reader{Rest: b}
	flags := r.Byte()
	st.open, st.closed = flags&1 != 0, flags&2 != 0
	st.session, st.last = r.Uvarint(), r.Uvarint()
	for _, n := range []*int64{&st.ready, &st.held, &st.members, &st.removed} {
		*n = int64(min(r.Uvarint(), math.MaxInt64))
	}
	for range r.Count(r.Uvarint(), 2) {
		st.refusals = append(st.refusals, unattached{r.Uvarint(), refusalReason(r.Byte())})
	}
	if r.Bad {
		return status{}, clusterwire.ErrMalformed
	}
	return st, nil
}

// serveLedger does what a gateway asks of a queue that this broker leads.
func (s *Service) serveLedger(ctx context.Context, from int32, payload []byte) ([]byte, error) {
	key, rest, err := readKey(payload)
	if err != nil || len(rest) == 0 {
		return nil, clusterwire.ErrMalformed
	}
	l := s.leadOf(key)
	if l == nil || !l.leads() {
		return nil, errNotLeader
	}
	op, r := rest[0], fields.Reader{Rest: rest[1:]}
	var st status
	switch op {
	case opCommands:
		commands, err := ledger.ReadCommands(r.Rest)
		if err != nil {
			return nil, err
		}
		if len(commands) > 0 {
			s.hear(from, runOf(commands[0].Session.Number))
			if slices.ContainsFunc(commands, func(c ledger.Command) bool { return c.Once && c.Prefetch > 0 }) {
				l.awaitScreened(ctx)
			}
			if err := l.propose(&proposal{commands: commands}); err != nil {
				return nil, err
			}
		}
		l.view(func(book *ledger.Ledger) { st.refusals = refusals(book, commands) })
	case opStatus:
		if l.going() {
			l.plan(0)
			return nil, errNotLeader // the gateway asks again until it knows that the queue is gone
		}
		if err = l.verify(ctx); err == nil {
			l.use()
			l.awaitScreened(ctx)
			l.expireNow(ctx)
		}
	case opPurge:
		p := &proposal{alone: true, commands: []ledger.Command{{
			Kind: ledger.Remove, Reason: ledger.ReasonPurged, Ranges: []ledger.Range{{First: 0, Last: math.MaxInt64 - 1}},
		}}}
		err = l.propose(p)
		st.removed = p.removed
	case opClose, opReopen:
		condition := int64(0)
		if op == opClose {
			condition = int64(r.Uvarint()&(1<<ledger.CloseBits-1)) | s.processOf(from)<<ledger.CloseBits
		}
		err = l.propose(&proposal{commands: []ledger.Command{{Kind: ledger.Set, Setting: ledger.Closed, Value: condition}}})
		l.plan(0) // see openAbandoned
	case opCancel:
		st.removed, err = l.cancelDelayed(r.Varint(), string(r.Rest))
	case opGoOn:
		if int32(r.Uvarint()) != l.epoch {
			return nil, errNotLeader
		}
		s.goOn(from, room{l: l, session: r.Uvarint(), consumer: r.Uvarint(), received: r.Uvarint()})
	default:
		err = fmt.Errorf("%w: operation %d", clusterwire.ErrMalformed, op)
	}
	if err == nil && r.Bad {
		err = clusterwire.ErrMalformed
	}
	if err != nil {
		return nil, err
	}
	l.view(func(book *ledger.Ledger) {
		st.session, st.last, st.open = book.Session(from)
		st.closed, st.ready, st.held, st.members = book.Closed(), book.Ready(), book.Unacked(), int64(book.Consumers())
	})
	return st.append(nil), nil
}

// refusals lists the consumers among commands that were not attached.
func refusals(book *ledger.Ledger, commands []ledger.Command) (list []unattached) {
	for i := range commands {
		c := &commands[i]
		if c.Kind != ledger.Attach || c.Once && c.Prefetch == 0 {
			continue
		}
		who := ledger.Consumer{Session: c.Session, ID: c.Consumer}
		if c.Once {
			got := false
			book.EachUnacked(who, 0, func(ledger.Delivery) bool { got = true; return false })
			if err := book.CheckAttach(false, true); !got && err != nil {
				list = append(list, unattached{c.Consumer, reasonOf(err)})
			} else if !got {
				list = append(list, unattached{c.Consumer, refusedEmpty})
			}
		} else if !book.Attached(who) {
			list = append(list, unattached{c.Consumer, reasonOf(book.CheckAttach(c.Exclusive, false))})
		}
	}
	return list
}
