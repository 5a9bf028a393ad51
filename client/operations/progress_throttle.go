package operations

import (
	"context"
	"math"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// AddThrottles sets Throttled and Throttle for each reassignment whose settings can be read.
func AddThrottles(ctx context.Context, adm Client, all []Progress) {
	topics, brokers := map[string]bool{}, map[int32]bool{}
	for i := range all {
		topics[all[i].Topic] = true
		for _, id := range except(all[i].Replicas, all[i].Offline) {
			brokers[id] = true
		}
	}
	rates := readRates(ctx, adm, sortedKeys(brokers))
	ctx, cancel := adm.optional(ctx)
	defer cancel()
	settings, _ := readSettings(ctx, adm, kmsg.ConfigResourceTypeTopic, sortedKeys(topics), listSettings...)
	leaders, followers := map[string]replicaList{}, map[string]replicaList{}
	for topic, s := range settings {
		leaders[topic] = parseReplicaList(s[config.LeaderThrottledReplicas].Value)
		followers[topic] = parseReplicaList(s[config.FollowerThrottledReplicas].Value)
	}
	for i := range all {
		if p := &all[i]; settings[p.Topic] != nil {
			p.findThrottle(leaders[p.Topic], followers[p.Topic], rates)
		}
	}
}

func (p *Progress) findThrottle(leaders, followers replicaList, rates map[int32]namedSettings) {
	lowest, known := int64(math.MaxInt64), true
	consider := func(list replicaList, broker int32, setting string) {
		if !list.has(replicaName(p.Partition, broker)) {
			return
		}
		known = known && rates[broker] != nil
		if rate, err := strconv.ParseInt(TextOf(rates[broker][setting].Value), 10, 64); err == nil {
			lowest = min(lowest, rate)
		}
	}
	consider(leaders, p.Leader, config.LeaderThrottledRate)
	for _, id := range p.Adding {
		consider(followers, id, config.FollowerThrottledRate)
	}
	switch {
	case lowest < math.MaxInt64:
		p.Throttled, p.Throttle = new(true), &lowest
	case known:
		p.Throttled = new(false)
	}
}

// ThrottleText returns the rate limit, "none" or "unknown".
func (p Progress) ThrottleText() string {
	switch {
	case p.Throttle != nil:
		return humanize.Bytes(*p.Throttle) + "/s"
	case p.Throttled != nil:
		return "none"
	}
	return "unknown"
}
