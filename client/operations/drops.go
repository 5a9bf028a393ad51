package operations

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/drops"
	"github.com/balsa-broker/balsa/internal/humanize"
)

const (
	// recentDrops is how long the diagnosis mentions a drop.
	recentDrops = 10 * time.Minute
	// maxDropsNamed limits the objects that a finding names.
	maxDropsNamed = 3
)

// readDrops returns the sums of what the given brokers have dropped, the most recent first. Brokers that are older or
// do not respond in time are omitted.
func readDrops(ctx context.Context, adm Client, brokers []int32) (all []api.Dropped) {
	ctx, cancel := context.WithTimeout(ctx, adm.optionalTimeout())
	defer cancel()
	lists := make([][]api.Dropped, len(brokers))
	var wg sync.WaitGroup
	for i, id := range brokers {
		wg.Go(func() { lists[i], _ = adm.API().At(id).Drops(ctx) })
	}
	wg.Wait()

	for _, d := range slices.Concat(lists...) {
		i := slices.IndexFunc(all, func(sum api.Dropped) bool {
			return sum.Kind == d.Kind && sum.VHost == d.VHost && sum.Name == d.Name && sum.Reason == d.Reason
		})
		if i < 0 {
			all = append(all, d)
			continue
		}
		all[i].Messages += d.Messages
		all[i].Seconds = min(all[i].Seconds, d.Seconds)
	}
	slices.SortStableFunc(all, func(a, b api.Dropped) int { return cmp.Compare(a.Seconds, b.Seconds) })
	return all
}

// drops adds a finding for each reason of the given concern for which messages were dropped recently.
func (d *diagnosis) drops(concern drops.Concern) {
	for _, reason := range drops.Reasons() {
		recent := slices.DeleteFunc(slices.Clone(d.r.Drops), func(e api.Dropped) bool {
			return e.Reason != reason.String() || e.Seconds > int64(recentDrops.Seconds())
		})
		if reason.Concern() != concern || len(recent) == 0 {
			continue
		}

		var counts []string
		for _, e := range recent[:min(len(recent), maxDropsNamed)] {
			name := humanize.Name(e.Name)
			if e.VHost != "" && e.VHost != meta.DefaultVHost {
				name += " (" + humanize.Name(e.VHost) + ")"
			}
			counts = append(counts, fmt.Sprintf("%d at %s %s", e.Messages, humanize.Name(e.Kind), name))
		}
		if len(recent) > maxDropsNamed {
			counts = append(counts, "and more elsewhere")
		}
		d.found = append(d.found, Finding{
			Says: fmt.Sprintf("Messages were dropped %s ago, because %s. Since the brokers started: %s.",
				seconds(recent[0].Seconds), reason.Because(), strings.Join(counts, ", ")),
			Warning: concern == drops.Unwanted,
		})
	}
}
