package topic

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
)

// sendFactors validates or starts the moves that change replication factors, with one plan for each new factor. It
// follows the other changes, so that the plans include new partitions.
func sendFactors(c *cli.Context, adm operations.Client, plan []*topicChange, validateOnly bool) error {
	byFactor := map[int][]*topicChange{}
	for _, change := range plan {
		if change.resize {
			byFactor[change.Factor] = append(byFactor[change.Factor], change)
		}
	}
	for _, factor := range base.SortedKeys(byFactor) {
		request := &operations.MoveRequest{Factor: factor}
		for _, change := range byFactor[factor] {
			request.Partitions = append(request.Partitions, change.Name)
			if change.grow && !validateOnly { // Naming the last partition makes outdated metadata an error.
				request.Partitions = append(request.Partitions, fmt.Sprintf("%s:%d", change.Name, change.Partitions-1))
			}
		}
		if err := resize(c, adm, request, validateOnly); err != nil {
			return err
		}
		for _, change := range byFactor[factor] {
			change.accepted = true
		}
	}
	return nil
}

func resize(c *cli.Context, adm operations.Client, request *operations.MoveRequest, validateOnly bool) (err error) {
	if c.IsSet("throttle") {
		if request.Rate, err = operations.ParseRate(c.String("throttle")); err != nil {
			return err
		}
	}
	ctx, cancel := base.WithTimeLimit(c, "timeout")
	defer cancel()
	p, err := request.Plan(ctx, adm)
	if err != nil {
		return err
	}
	if validateOnly {
		base.Notef(c, "%s", p.Summary())
		for _, warning := range p.Warnings {
			base.Notef(c, "warning: %s", warning)
		}
		return nil
	}
	if err = p.Start(ctx, adm); err == nil {
		base.Notef(c, "the moves have started; wait for them with %s",
			base.CommandFormatter(c)("partition reassignments --watch"))
	}
	if note := p.Throttler.Remaining(); note != "" {
		fmt.Fprintln(c.App.ErrWriter, note)
	}
	return err
}
