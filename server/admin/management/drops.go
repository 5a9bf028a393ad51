package management

import (
	"context"
	"net/http"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/gateway"
)

// dropsOf returns, by reason, how many messages of a queue, stream or topic the live brokers have dropped since they
// started. It asks all of them, because each counts for the time in which it was the leader.
func (a *handlers) dropsOf(ctx context.Context, t *meta.Topic) map[string]int64 {
	sums := map[string]int64{}
	own := func() []api.Dropped { return a.ownDrops(t) }
	for _, d := range gather(ctx, a, LocalQueues+"/"+t.Name+"/drops", own) {
		sums[d.Reason] += d.Messages
	}
	return sums
}

// listOwnDrops serves another broker's dropsOf.
func (a *handlers) listOwnDrops(r *http.Request) (any, error) {
	t := a.Node.Image().Topic(pathValue(r, "topic"))
	if t == nil {
		return []api.Dropped{}, nil
	}
	return a.ownDrops(t), nil
}

// ownDrops returns entries that have only a reason and a count.
func (a *handlers) ownDrops(t *meta.Topic) []api.Dropped {
	list := []api.Dropped{}
	for _, e := range a.Gateway.Drops().Of(gateway.OwnerOf(t)) {
		list = append(list, api.Dropped{Reason: e.Reason.String(), Messages: e.Messages})
	}
	return list
}
