package operations

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/units"
)

// Throttle lists the replicas and brokers to which a reassignment throttle applies. As in kafka-reassign-partitions.sh,
// each topic gets two lists of throttled replicas: existing replicas are in the leader list, and new replicas are in
// the follower list. Every broker that hosts any of these replicas gets a rate limit.
type Throttle struct {
	leaders, followers map[string][]string // by topic; each entry has the form PARTITION:BROKER
	Brokers            []int32
}

// ThrottleOf returns the throttle for a plan and for the reassignments in progress. It must include both, because
// setting a topic's lists of throttled replicas replaces the previous lists.
func ThrottleOf(plan []Move, now Reassignments) Throttle {
	t := Throttle{leaders: map[string][]string{}, followers: map[string][]string{}}
	add := func(topic string, part int32, from, to []int32) {
		name := func(node int32) string { return fmt.Sprintf("%d:%d", part, node) }
		for _, node := range from {
			t.leaders[topic] = append(t.leaders[topic], name(node))
		}
		for _, node := range to {
			t.followers[topic] = append(t.followers[topic], name(node))
		}
		t.Brokers = append(append(t.Brokers, from...), to...)
	}
	planned := map[string]bool{}
	for _, m := range plan {
		if m.To == nil {
			continue
		}
		planned[m.Name()] = true
		coming := now[m.Name()].AddingReplicas
		come := slices.DeleteFunc(slices.Clone(m.To), func(n int32) bool { return slices.Contains(m.From, n) && !slices.Contains(coming, n) })
		stay := slices.DeleteFunc(slices.Clone(m.From), func(n int32) bool { return slices.Contains(coming, n) })
		if len(come) > 0 {
			add(m.Topic, m.Partition, stay, come)
		}
	}
	for name, p := range now {
		topic, _, _ := strings.Cut(name, ":")
		if planned[name] || len(p.AddingReplicas) == 0 {
			continue
		}
		from := slices.DeleteFunc(slices.Clone(p.Replicas), func(n int32) bool { return slices.Contains(p.AddingReplicas, n) })
		add(topic, p.Partition, from, p.AddingReplicas)
	}
	slices.Sort(t.Brokers)
	t.Brokers = slices.Compact(t.Brokers)
	for _, lists := range []map[string][]string{t.leaders, t.followers} {
		for _, l := range lists {
			slices.Sort(l)
		}
	}
	return t
}

// maxListBytes bounds a list of throttled replicas. A longer list becomes "*", which means all replicas.
const maxListBytes = math.MaxInt16

func listOf(replicas []string) string {
	if s := strings.Join(replicas, ","); len(s) <= maxListBytes {
		return s
	}
	return "*"
}

// Set stores each topic's lists of throttled replicas, and then sets every broker's rate limit in bytes per second. It
// does not change a list that is currently "*".
func (t Throttle) Set(ctx context.Context, adm Client, perSecond int64) error {
	if len(t.Brokers) == 0 {
		return nil // nothing is copied
	}
	topics := sortedKeys(t.followers)
	now, err := throttledTopics(ctx, adm, topics)
	if err != nil {
		return err
	}
	for _, topic := range topics {
		var set []kadm.AlterConfig
		for name, list := range map[string]string{
			config.LeaderThrottledReplicas: listOf(t.leaders[topic]), config.FollowerThrottledReplicas: listOf(t.followers[topic]),
		} {
			if now[topic][name] != "*" {
				set = append(set, kadm.AlterConfig{Op: kadm.SetConfig, Name: name, Value: &list})
			}
		}
		if len(set) > 0 {
			if err := altered(adm.AlterTopicConfigs(ctx, set, topic)); err != nil {
				return err
			}
		}
	}
	rate := strconv.FormatInt(perSecond, 10)
	return AlterRates(ctx, adm, t.Brokers, &rate)
}

// Forget removes the partitions of rejected moves from their topics' lists of throttled replicas.
func (t Throttle) Forget(ctx context.Context, adm Client, refused []Move) error {
	var errs []error
	for _, m := range refused {
		of := func(list []string) *string {
			prefix := fmt.Sprintf("%d:", m.Partition)
			s := strings.Join(slices.DeleteFunc(slices.Clone(list), func(r string) bool { return !strings.HasPrefix(r, prefix) }), ",")
			return &s
		}
		if len(t.followers[m.Topic]) == 0 {
			continue
		}
		errs = append(errs, altered(adm.AlterTopicConfigs(ctx, []kadm.AlterConfig{
			{Op: kadm.SubtractConfig, Name: config.LeaderThrottledReplicas, Value: of(t.leaders[m.Topic])},
			{Op: kadm.SubtractConfig, Name: config.FollowerThrottledReplicas, Value: of(t.followers[m.Topic])},
		}, m.Topic)))
	}
	return errors.Join(errs...)
}

// altered joins the errors of a request that changed settings.
func altered(responses kadm.AlterConfigsResponses, err error) error {
	if err != nil {
		return err
	}
	var errs []error
	for _, r := range responses {
		if r.Err != nil {
			errs = append(errs, BrokerError("settings of "+r.Name, r.Err, r.ErrMessage))
		}
	}
	return errors.Join(errs...)
}

// throttledTopics returns the lists of throttled replicas, by topic and setting. If the slice of topics is nil, it
// covers all topics.
func throttledTopics(ctx context.Context, adm Client, topics []string) (map[string]map[string]string, error) {
	if topics == nil {
		details, err := adm.ListTopicsWithInternal(ctx)
		if err != nil {
			return nil, err
		}
		topics = details.Names()
	}
	out := map[string]map[string]string{}
	const atOnce = 1000
	for some := range slices.Chunk(topics, atOnce) {
		req := kmsg.NewPtrDescribeConfigsRequest()
		for _, t := range some {
			r := kmsg.NewDescribeConfigsRequestResource()
			r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeTopic, t
			r.ConfigNames = []string{config.LeaderThrottledReplicas, config.FollowerThrottledReplicas}
			req.Resources = append(req.Resources, r)
		}
		resp, err := req.RequestWith(ctx, adm.Kafka)
		if err != nil {
			return nil, err
		}
		for _, r := range resp.Resources {
			for _, c := range r.Configs {
				if c.Source == kmsg.ConfigSourceDynamicTopicConfig && c.Value != nil {
					if out[r.ResourceName] == nil {
						out[r.ResourceName] = map[string]string{}
					}
					out[r.ResourceName][c.Name] = *c.Value
				}
			}
		}
	}
	return out, nil
}

// AlterRates sets the throttle rate on brokers. A nil rate removes it.
func AlterRates(ctx context.Context, adm Client, brokers []int32, rate *string) error {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	for _, id := range brokers {
		r := kmsg.NewIncrementalAlterConfigsRequestResource()
		r.ResourceType, r.ResourceName = kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(id))
		for _, name := range []string{config.LeaderThrottledRate, config.FollowerThrottledRate} {
			c := kmsg.NewIncrementalAlterConfigsRequestResourceConfig()
			c.Name, c.Value = name, rate
			if rate == nil {
				c.Op = kmsg.IncrementalAlterConfigOpDelete
			}
			r.Configs = append(r.Configs, c)
		}
		req.Resources = append(req.Resources, r)
	}
	resp, err := adm.Kafka.Request(ctx, AnyBroker{Request: req})
	if err != nil {
		return err
	}
	var errs []error
	for _, r := range resp.(*kmsg.IncrementalAlterConfigsResponse).Resources {
		// An unregistered broker has no rate to remove.
		if err := kerr.ErrorForCode(r.ErrorCode); err != nil && (rate != nil || !errors.Is(err, kerr.BrokerIDNotRegistered)) {
			errs = append(errs, BrokerError("settings of broker "+r.ResourceName, err, TextOf(r.ErrorMessage)))
		}
	}
	return errors.Join(errs...)
}

// RemoveThrottle removes the lists of throttled replicas from all topics, and the rate limits from all brokers. It
// returns the number of topics that had such lists, and the IDs of the brokers.
func RemoveThrottle(ctx context.Context, adm Client) (topics int, brokers []int32, err error) {
	lists, err := throttledTopics(ctx, adm, nil)
	if err != nil {
		return 0, nil, err
	}
	names := sortedKeys(lists)
	if len(names) > 0 {
		err = altered(adm.AlterTopicConfigs(ctx, []kadm.AlterConfig{
			{Op: kadm.DeleteConfig, Name: config.LeaderThrottledReplicas}, {Op: kadm.DeleteConfig, Name: config.FollowerThrottledReplicas},
		}, names...))
	}
	v, verr := ViewNodes(ctx, adm)
	if verr != nil {
		return len(names), nil, errors.Join(err, verr)
	}
	for _, n := range v.Nodes {
		brokers = append(brokers, n.ID)
	}
	return len(names), brokers, errors.Join(err, AlterRates(ctx, adm, brokers, nil))
}

// ParseRate parses 50MB, 50MB/s, 20MiB or a number of bytes per second.
func ParseRate(s string) (int64, error) {
	n, err := units.Size(strings.TrimSuffix(s, "/s"))
	if err != nil || n < 1 || n > 1<<50 {
		return 0, Invalid("--throttle: %q is not a rate such as 50MB (per second)", s)
	}
	return n, nil
}

// EndThrottle removes the rate limits from the given brokers after a move has ended. If other reassignments are in
// progress, it keeps the limits and prints a warning.
func EndThrottle(ctx context.Context, warnings io.Writer, adm Client, brokers []int32) error {
	now, err := ListReassignments(ctx, adm)
	if err != nil {
		return err
	}
	if len(now) > 0 {
		_, err := fmt.Fprintln(warnings, "Other reassignments are under way: the rates stay set until balsa partition reassign --remove-throttle.")
		return err
	}
	return AlterRates(ctx, adm, brokers, nil)
}
