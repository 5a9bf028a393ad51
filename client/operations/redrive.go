package operations

import (
	"cmp"
	"context"

	"github.com/balsa-broker/balsa/cluster/api"
)

// Redrive moves up to count dead-lettered messages, or all of them if count is 0. This may take several requests,
// because a broker that runs out of time returns a cursor from which to continue. Before each further request,
// Redrive calls progress with the number of messages moved so far.
func Redrive(
	ctx context.Context, client api.Client, vhost, queue string, count int64, request api.RedriveRequest,
	progress func(moved int64),
) (api.RedriveResult, error) {
	all := api.RedriveResult{Targets: map[string]int64{}, Left: []api.Left{}}
	for {
		if count > 0 {
			request.Count = new(count - all.Moved)
		}
		some, err := client.Redrive(ctx, vhost, queue, request)
		if err != nil {
			return all, err
		}
		all.Moved += some.Moved
		all.Doubled += some.Doubled
		for target, n := range some.Targets {
			all.Targets[target] += n
		}
		for _, l := range some.Left {
			all.Leave(l)
		}
		request.Cursor = some.Cursor
		if some.Cursor == "" {
			return all, nil
		}
		progress(all.Moved)
	}
}

var leftReasons = map[string]string{
	api.LeftNoOrigin:  "not dead-lettered from another queue; --to names a target",
	api.LeftNoQueue:   "the queue does not exist; --to names another one",
	api.LeftNoTopic:   "the half message's topic was deleted; --to TOPIC delivers it without asking its producer",
	api.LeftForbidden: "you may not write to the queue",
	api.LeftNoKey:     "the target is compacted, and the message has no key",
	api.LeftRefused:   "the queue is full, or rejects the message",
}

// LeftReason explains why messages were not moved.
func LeftReason(l api.Left) string { return cmp.Or(leftReasons[l.Reason], l.Reason) }
