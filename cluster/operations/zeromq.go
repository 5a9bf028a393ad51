package operations

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// ListEndpoints returns the states of the ZeroMQ endpoints on all live brokers, sorted by endpoint and broker. If some
// brokers fail, it returns an error together with the states on the others. It needs Describe on the cluster.
func ListEndpoints(ctx context.Context, adm Client) ([]api.Endpoint, error) {
	all, err := fromAllBrokers(ctx, adm, "ZeroMQ endpoints", api.Client.ZeroMQ)
	slices.SortFunc(all, func(a, b api.Endpoint) int {
		return cmp.Or(cmp.Compare(a.Endpoint, b.Endpoint), cmp.Compare(a.Broker, b.Broker))
	})
	return all, err
}

// SetEndpoint replaces the endpoint of a topic that has the given name. Without a replacement, it removes the endpoint.
func SetEndpoint(ctx context.Context, adm Client, topic, name string, replacement ...config.Endpoint) error {
	target := ConfigTarget{kmsg.ConfigResourceTypeTopic, topic}
	described, err := DescribeConfigs(ctx, adm, []ConfigTarget{target})
	if err != nil {
		return err
	}
	var list []config.Endpoint
	for _, d := range described {
		if setting := d.Find(config.ZeroMQEndpoints); setting != nil {
			list = config.EndpointsOf(map[string]string{setting.Name: TextOf(setting.Value)})
		}
	}
	list = slices.DeleteFunc(list, func(e config.Endpoint) bool { return e.Name() == name })
	var texts []string
	for _, e := range append(list, replacement...) {
		texts = append(texts, e.String())
	}
	change := SettingChange{Name: config.ZeroMQEndpoints}
	if len(texts) > 0 {
		change.Value = new(strings.Join(texts, ","))
	}
	return AlterConfigs(ctx, adm, []ConfigTarget{target}, []SettingChange{change}, false)[target]
}

// EndpointProblems describes what is or was wrong with an endpoint on one broker.
func EndpointProblems(e *api.Endpoint, now time.Time) (sentences []string) {
	subject := fmt.Sprintf("The ZeroMQ endpoint %s on broker %d", e.Endpoint, e.Broker)
	if e.Problem != "" {
		sentences = append(sentences, fmt.Sprintf("%s is down: %s.", subject, e.Problem))
	}
	describe := func(in api.Incidents, verb, noun string) {
		if in.Count > 0 && in.Reason != e.Problem {
			sentences = append(sentences, fmt.Sprintf("%s has %s %s, the last %s ago from %s: %s.", subject, verb,
				humanize.Plural(int(in.Count), noun), max(now.Sub(in.Time), 0).Round(time.Second),
				cmp.Or(in.Peer, "a new peer"), strings.TrimSuffix(in.Reason, ".")))
		}
	}
	describe(e.Refused, "refused", "connection")
	describe(e.Dropped, "dropped", "message")
	return sentences
}

// endpoints reports the first problems of ZeroMQ endpoints. These are warnings: it is still safe to restart brokers.
func (d *diagnosis) endpoints() {
	var problems []string
	for _, p := range d.r.Pulses {
		for i := range p.Endpoints {
			problems = append(problems, EndpointProblems(&p.Endpoints[i], d.now)...)
		}
	}
	for _, says := range problems[:min(len(problems), maxStuckNamed)] {
		next := []string{"see all endpoints: " + d.command("zeromq status")}
		d.found = append(d.found, Finding{Says: says, Next: next, Warning: true})
	}
}
