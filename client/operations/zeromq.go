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
	"github.com/balsa-broker/balsa/internal/holdup"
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

// SetEndpoint replaces the endpoint of a topic that has the given name. An empty replacement removes the endpoint.
func SetEndpoint(ctx context.Context, adm Client, topic, name, replacement string) error {
	described, err := DescribeConfigs(ctx, adm, []ConfigTarget{{kmsg.ConfigResourceTypeTopic, topic}})
	if len(described) == 0 {
		return cmp.Or(err, Missing("there is no topic %q", topic))
	}
	setting := described[0].Find(config.ZeroMQEndpoints)
	if setting == nil {
		return api.ErrUnsupported
	}

	// Appending replaces the options in one step, so that the peers stay connected.
	if replacement != "" {
		return editEndpoints(ctx, adm, topic, kmsg.IncrementalAlterConfigOpAppend, replacement)
	}

	outdated := slices.DeleteFunc(config.SplitList(TextOf(setting.Value)), func(text string) bool {
		e, _ := config.ParseEndpoint(text)
		return e.Name() != name
	})
	if len(outdated) == 0 {
		return nil
	}
	return editEndpoints(ctx, adm, topic, kmsg.IncrementalAlterConfigOpSubtract, strings.Join(outdated, ","))
}

// editEndpoints sends all edits to the controller, because a broker orders only the edits that it receives itself.
func editEndpoints(ctx context.Context, adm Client, topic string, op kmsg.IncrementalAlterConfigOp, text string) error {
	controller, err := adm.awaitController(ctx)
	if err != nil {
		return err
	}
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: topic,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{
			{Name: config.ZeroMQEndpoints, Op: op, Value: &text},
		},
	}}
	return alteredConfigs(adm.Kafka.Broker(int(controller)).RetriableRequest(ctx, req))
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

// EndpointLag describes the lagging subscribers of an endpoint on one broker, or returns "".
func EndpointLag(e *api.Endpoint) string {
	l := e.Lagging
	if l == nil {
		return ""
	}
	what := "has not been reading"
	if l.Reason != string(holdup.NotReading) {
		what = "has been waiting for the broker's memory"
	}
	return fmt.Sprintf("The ZeroMQ endpoint %s on broker %d has %s: %s %s for %s. Its messages wait in the stream.",
		e.Endpoint, e.Broker, humanize.Plural(l.Count, "lagging subscriber"), l.Peer, what, seconds(l.Seconds))
}

// EndpointBlocked describes the senders that a full queue blocks at an endpoint on one broker, or returns "".
func EndpointBlocked(e *api.Endpoint) string {
	if e.Blocked == 0 {
		return ""
	}
	return fmt.Sprintf("The ZeroMQ endpoint %s on broker %d blocks %s, because the queue %s is full.",
		e.Endpoint, e.Broker, humanize.Plural(e.Blocked, "PUSH socket"), e.Topic)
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
