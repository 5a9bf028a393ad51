package gateway

import (
	"cmp"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/auth"
	"github.com/balsa-broker/balsa/service/queue/host"
)

// Drops returns the broker's counter of dropped messages.
func (g *Gateway) Drops() *drops.Counter { return g.o.Drops }

// OwnerOf returns the name under which the drops of a queue, stream or topic are counted.
func OwnerOf(t *meta.Topic) drops.Owner { return host.OwnerOf(t.Queue, t.Name) }

// DropUnroutable counts a message that Publish could not route, and that the front end does not return to its sender.
func (w *Writer) DropUnroutable(vhost, exchange string) {
	owner := drops.Owner{Kind: drops.Exchange, VHost: vhost, Name: cmp.Or(exchange, auth.DefaultExchange)}
	w.s.g.o.Drops.Add(owner, drops.Unroutable, 1)
}

// DropRefused counts the records of a refused batch whose producer gets no response. The topic may be nil.
func (w *Writer) DropRefused(t *meta.Topic, batch record.Batch) {
	if t == nil || len(batch) < record.HeaderSize {
		return
	}
	// The batch may be invalid, so its size bounds the count.
	w.s.g.o.Drops.Add(OwnerOf(t), drops.Refused, min(int64(batch.Count()), int64(len(batch))))
}
