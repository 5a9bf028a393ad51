package topic

import (
	"context"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
)

// growthEffects describes what more partitions do to the keys of topics, unless all are known to be empty. The map has
// each topic's new number of partitions.
func growthEffects(c *cli.Context, adm operations.Client, totals map[string]int) []string {
	if len(totals) == 0 || !base.ReportsEffects(c) {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.Context, min(sizeTimeout, c.Duration("timeout")))
	defer cancel()
	// Offsets that cannot be read count as records.
	topics := base.SortedKeys(totals)
	starts, _ := adm.ListStartOffsets(ctx, topics...)
	ends, _ := adm.ListEndOffsets(ctx, topics...)
	var affected []string
	for _, topic := range topics {
		used := len(ends[topic]) == 0
		for id, end := range ends[topic] {
			start := operations.OffsetOf(starts, topic, id)
			used = used || (!operations.NotFound(end.Err) && (start == nil || end.Err != nil || *start < end.Offset))
		}
		if used && totals[topic] > len(ends[topic]) {
			affected = append(affected, topic)
		}
	}
	if len(affected) == 0 {
		return nil
	}
	return []string{operations.GrowthEffect(base.ShortList(affected))}
}

// confirmGrowth is base.ConfirmEffects for --partitions.
func confirmGrowth(c *cli.Context, topics []string) (ok bool, err error) {
	if !c.IsSet("partitions") {
		return true, nil
	}
	totals := map[string]int{}
	for _, topic := range topics {
		totals[topic] = c.Int("partitions")
	}
	err = base.WithAdmin(c, func(_ context.Context, adm operations.Client) error {
		ok, err = base.ConfirmEffects(c, growthEffects(c, adm, totals)...)
		return err
	})
	return ok, err
}
