package operations

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/balsa-broker/balsa/cluster/api"
)

// ReadHoldups returns what the given brokers are holding back, by reason, the longest wait first. If topic is not
// empty, the result covers only that topic or its queue. Brokers that are older or do not respond in time are omitted.
func ReadHoldups(ctx context.Context, adm Client, brokers []int32, topic string) []api.Holdups {
	ctx, cancel := context.WithTimeout(ctx, adm.optionalTimeout())
	defer cancel()
	boards := make([][]api.Holdups, len(brokers))
	var wg sync.WaitGroup
	for i, id := range brokers {
		wg.Go(func() {
			boards[i], _ = adm.API().At(id).Holdups(ctx, topic)
			for k := range boards[i] {
				boards[i][k].Brokers = []int32{id}
			}
		})
	}
	wg.Wait()
	return mergeHoldups(slices.Concat(boards...))
}

// mergeHoldups combines the groups that have the same reason.
func mergeHoldups(groups []api.Holdups) (all []api.Holdups) {
	for _, g := range groups {
		i := slices.IndexFunc(all, func(sum api.Holdups) bool { return sum.Reason == g.Reason })
		if i < 0 {
			i = len(all)
			all = append(all, api.Holdups{Reason: g.Reason})
		}
		sum := &all[i]
		sum.Brokers = append(sum.Brokers, g.Brokers...)
		sum.Seconds = max(sum.Seconds, g.Seconds)
		sum.Detail = cmp.Or(sum.Detail, g.Detail)
		sum.Queues = append(sum.Queues, g.Queues...)
		sum.Clients = append(sum.Clients, g.Clients...)

		// A client has one broker, but several may hold back the same queue.
		sum.ClientCount += g.ClientCount
		sum.QueueCount = max(sum.QueueCount, g.QueueCount)
	}

	for i := range all {
		sum := &all[i]
		slices.Sort(sum.Brokers)
		queues, clients := longestFirst(sum.Queues), longestFirst(sum.Clients)
		sum.QueueCount = max(sum.QueueCount, len(queues))
		sum.Queues = queues[:min(len(queues), api.MaxHeld)]
		sum.Clients = clients[:min(len(clients), api.MaxHeld)]
	}
	slices.SortStableFunc(all, func(a, b api.Holdups) int { return cmp.Compare(b.Seconds, a.Seconds) })
	return all
}

// longestFirst sorts a list, and keeps only the longest wait of each name.
func longestFirst(list []api.Held) []api.Held {
	slices.SortStableFunc(list, func(a, b api.Held) int { return cmp.Compare(b.Seconds, a.Seconds) })
	seen := map[api.Held]bool{}
	return slices.DeleteFunc(list, func(h api.Held) bool {
		h.Seconds = 0
		repeated := seen[h]
		seen[h] = true
		return repeated
	})
}
