package router

import (
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/queue/message"
)

// Memo remembers a publisher's last targets, if they followed from the exchange and the routing key alone. A run of
// messages with the same destination is then routed once. The zero value is ready for use by one goroutine.
type Memo struct {
	of      destination
	targets []Target // empty if nothing is remembered
}

type destination struct {
	metadata             uint64 // the version
	vhost, exchange, key string
}

// Route appends the targets of m to the given slice, which must be empty. A nil Memo remembers nothing.
func (memo *Memo) Route(img *meta.Image, vhost string, m *message.Message, to []Target) ([]Target, error) {
	more, malformed := MoreKeys(m.Properties)
	usable := memo != nil && len(more) == 0 && malformed == nil
	asked := destination{img.Version, vhost, m.Exchange, m.RoutingKey}
	if usable && len(memo.targets) > 0 && memo.of == asked {
		return append(to, memo.targets...), nil
	}

	x := img.Exchange(vhost, m.Exchange)
	switch {
	case x == nil:
		return to, ErrNoExchange
	case x.Internal:
		return to, ErrInternal
	case malformed != nil:
		return to, malformed
	}
	r := run{img: img, vhost: vhost, m: m, more: more, targets: to}
	to = r.from(x)

	// An idle publisher keeps its memo, so a wide fan-out is not remembered.
	if usable && !r.varies && len(to) <= fewTargets {
		memo.of = asked
		memo.targets = append(memo.targets[:0], to...)
	}
	return to, nil
}
