package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/work"
)

// showChecklist implements cluster status --production.
func showChecklist(c *cli.Context) error {
	if err := refuseWith(c, "production", "check", "wait", "watch", "http"); err != nil {
		return err
	}
	var checks []api.Check
	err := base.WithAdmin(c, func(ctx context.Context, adm operations.Client) error {
		r, err := operations.ReadHealth(ctx, adm)
		if err != nil {
			return err
		}
		r.Diagnose(time.Now(), base.ProgramName(), base.CommandFormatter(c))

		// Each broker tests its own items, and the others follow from the state of the cluster.
		reports := askBrokers(ctx, adm, r.Brokers)
		checks = clusterChecks(ctx, adm, r, base.CommandFormatter(c))
		for i := range api.BrokerChecks {
			checks = append(checks, mergeResults(r.Brokers, reports, i))
		}
		return nil
	})
	if err != nil {
		return err
	}
	return base.ShowChecklist(c, checks)
}

// askBrokers returns the results of each broker, in the order of api.BrokerChecks.
func askBrokers(ctx context.Context, adm operations.Client, brokers []operations.Broker) map[int32][]api.Check {
	ctx, cancel := context.WithTimeout(ctx, operations.ControllerWait)
	defer cancel()
	var up []int32
	reports := map[int32][]api.Check{}
	for _, b := range brokers {
		reports[b.ID] = resultsOf(nil, errors.New("the broker is down"))
		if b.Up {
			up = append(up, b.ID)
		}
	}

	ask := func(id int32) ([]api.Check, error) { return resultsOf(adm.APIAt(id).Checklist(ctx)), nil }
	for i, answer := range work.CallAll(up, ask) {
		reports[up[i]] = answer.Result
	}
	return reports
}

// resultsOf returns a result for each of api.BrokerChecks, whatever the broker has answered.
func resultsOf(answer []api.Check, err error) []api.Check {
	results := map[string]api.Check{}
	for _, check := range answer {
		results[check.Name] = check
	}
	if err != nil {
		for _, name := range api.BrokerChecks {
			results[name] = unknownBecause(err)
		}
	}
	return api.OrderedChecks(api.BrokerChecks, results)
}

// unknownBecause returns the result of an item whose request has failed.
func unknownBecause(err error) api.Check {
	if api.HasStatus(err, http.StatusNotFound) || errors.Is(err, api.ErrUnsupported) {
		return api.Unknown("the broker is too old to report this")
	}
	return api.Unknown(strings.TrimSpace(operations.ErrorText(err)))
}

// mergeResults returns the worst of the brokers' results for one item. It names the brokers, unless all of them have
// passed with the same finding.
func mergeResults(brokers []operations.Broker, reports map[int32][]api.Check, item int) api.Check {
	merged := api.Check{Name: api.BrokerChecks[item], Result: api.CheckUnknown, Says: "no broker is known"}
	var findings, remedies []string
	reporters := map[string][]int32{}
	worst := -1
	for _, b := range brokers {
		check := reports[b.ID][item]
		rank := severity(check.Result)
		if rank < worst {
			continue
		}
		if rank > worst {
			worst = rank
			findings, remedies = nil, nil
			clear(reporters)
		}
		if reporters[check.Says] == nil {
			findings = append(findings, check.Says)
		}
		reporters[check.Says] = append(reporters[check.Says], b.ID)
		if check.Remedy != "" && !slices.Contains(remedies, check.Remedy) {
			remedies = append(remedies, check.Remedy)
		}
	}
	if worst < 0 {
		return merged
	}

	merged.Result = severities[worst]
	if merged.Result != api.CheckPassed || len(findings) > 1 {
		for i, says := range findings {
			findings[i] = fmt.Sprintf("%s: %s", operations.BrokersText(reporters[says]), says)
		}
	}
	merged.Says = strings.Join(findings, "; ")
	merged.Remedy = strings.Join(remedies, "; ")
	return merged
}

// severities lists the results from the best to the worst.
var severities = []string{api.CheckPassed, api.CheckUnknown, api.CheckFailed}

// severity returns an index of severities. A result that only a newer broker knows counts as unknown.
func severity(result string) int {
	if !slices.Contains(severities, result) {
		result = api.CheckUnknown
	}
	return slices.Index(severities, result)
}
