package leader

import (
	"context"
	"encoding/binary"
	"errors"

	"github.com/balsa-broker/balsa/internal/binfields"
	"github.com/balsa-broker/balsa/internal/memory"
	"github.com/balsa-broker/balsa/service/queue/ledger"
	"github.com/balsa-broker/balsa/service/queue/rpc"
)

// serveReread answers an rpc.Reread. The messages were delivered to the gateway before, so they do not expire here.
func (l *Leadership) serveReread(ctx context.Context, from int32, r *binfields.Reader) ([]byte, error) {
	request, err := rpc.ReadReread(r)
	if err != nil {
		return nil, err
	}
	if err := l.s.Memory.Answers.Acquire(ctx, memory.ReadEstimate); err != nil {
		return nil, err
	}
	defer l.s.Memory.Answers.Release(memory.ReadEstimate)

	// Find the records in the ledger.
	var list []assigned
	var end int64
	last := min(request.Last, request.First+deliverAtOnce-1)
	l.View(func(state *ledger.Ledger) {
		end = state.End()
		session := ledger.Session{Broker: from, Number: request.Session}
		consumer := ledger.Consumer{Session: session, ID: request.Consumer}
		state.EachUnacked(consumer, request.First-1, func(d ledger.Delivery) bool {
			if d.Number <= last {
				list = append(list, assigned{Delivery: d, annotations: state.Annotations(d.Offset)})
			}
			return d.Number < last
		})
	})

	// Read them until the answer is full.
	var items []byte
	for _, a := range list {
		m, err := l.messages.read(l, a.Offset, end)
		if errors.Is(err, rpc.ErrNoMessage) {
			continue
		}
		if err != nil {
			return nil, err
		}

		m.message.Annotate(a.annotations)
		items = rpc.AppendDelivery(items, 0, &a.Delivery, &m.message)
		if uint64(len(items)) >= min(request.MaxBytes, rpc.WindowBytes) {
			last = a.Number
			break
		}
	}
	return append(binary.AppendUvarint(nil, last), items...), nil
}
