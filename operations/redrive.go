package operations

import (
	"cmp"

	"github.com/balsa-broker/balsa/api"
)

// Redrive moves up to count dead letters; 0 means all. A broker answers after some time with a cursor, so it may take several requests. send posts request
// to the route redrive. It is told how many letters have been moved so far.
func Redrive(count int64, request map[string]any, send func(moved int64, answer *api.RedriveResult) error) (api.RedriveResult, error) {
	all := api.RedriveResult{Targets: map[string]int64{}, Left: []api.Left{}}
	for {
		if count > 0 {
			request["count"] = count - all.Moved
		}
		var some api.RedriveResult
		if err := send(all.Moved, &some); err != nil {
			return all, err
		}
		addRedriven(&all, &some)
		if request["cursor"] = some.Cursor; some.Cursor == "" {
			return all, nil
		}
	}
}

func addRedriven(all, some *api.RedriveResult) {
	all.Moved += some.Moved
	all.Doubled += some.Doubled
	for target, n := range some.Targets {
		all.Targets[target] += n
	}
	for _, l := range some.Left {
		all.Leave(l)
	}
}

var leftBecause = map[string]string{
	api.LeftNoOrigin:  "not a dead letter of another queue; --to names a target",
	api.LeftNoQueue:   "the queue does not exist; --to names another one",
	api.LeftForbidden: "you may not write to the queue",
	api.LeftRefused:   "the queue is full, or takes no such message",
}

// LeftBecause says why letters were not moved.
func LeftBecause(l api.Left) string { return cmp.Or(leftBecause[l.Reason], l.Reason) }
