package config

import (
	"fmt"
	"slices"
)

// order is a pair of broker settings. The value of low must not exceed the value of high.
type order struct {
	low, high string
	// drop names the setting to ignore if the order is violated. It is set only if older versions accepted the
	// violation, so that an existing cluster may have such values.
	drop string
	// static means that the order is checked only at startup. Kafka and older versions accept a violation in a dynamic
	// change.
	static bool
}

var orders = []order{
	{low: "group.min.session.timeout.ms", high: "group.max.session.timeout.ms"},
	{low: "group.consumer.min.session.timeout.ms", high: "group.consumer.session.timeout.ms"},
	{low: "group.consumer.session.timeout.ms", high: "group.consumer.max.session.timeout.ms"},
	{low: "group.consumer.min.heartbeat.interval.ms", high: "group.consumer.heartbeat.interval.ms"},
	{low: "group.consumer.heartbeat.interval.ms", high: "group.consumer.max.heartbeat.interval.ms"},
	{low: "balsa.raft.heartbeat.timeout.ms", high: "balsa.raft.election.timeout.ms"}, // hashicorp/raft requires it
	{low: "message.max.bytes", high: "socket.request.max.bytes", static: true},
	{low: "log.cleaner.min.compaction.lag.ms", high: "log.cleaner.max.compaction.lag.ms", drop: "log.cleaner.min.compaction.lag.ms"},
}

// conflict is an Error about settings that are valid individually but contradict each other.
type conflict struct {
	*Error
	between []string
	static  bool
}

// conflicts lists the contradictions among the effective values.
func (b *Broker) conflicts() []conflict {
	var out []conflict
	add := func(older, static bool, name, msg string, between ...string) {
		e := &Error{Name: name, Scope: ScopeBroker, Older: older, Msg: msg}
		out = append(out, conflict{Error: e, between: append(between, name), static: static})
	}
	for _, o := range orders {
		low, high := b.v.long(o.low), b.v.long(o.high)
		if low <= high {
			continue
		}
		name := o.drop
		if name == "" {
			name = o.high
		}
		add(o.drop != "", o.static, name, fmt.Sprintf("%s (%d) must be greater than or equal to %s (%d)", o.high, high, o.low, low), o.low, o.high)
	}
	if b.RaftLeaderLease() > b.RaftHeartbeat()/2 {
		const lease, heartbeat = "balsa.raft.leader.lease.ms", "balsa.raft.heartbeat.timeout.ms"
		add(false, true, lease, lease+" must be at most half of "+heartbeat, heartbeat)
	}
	if beat, session := "group.consumer.heartbeat.interval.ms", "group.consumer.session.timeout.ms"; b.v.long(beat) >= b.v.long(session) {
		add(false, true, beat, beat+" must be less than "+session, session)
	}
	if !slices.Contains(SplitList(b.v["group.coordinator.rebalance.protocols"]), "classic") {
		add(false, true, "group.coordinator.rebalance.protocols", "Disabling the 'classic' protocol is not supported.")
	}
	if perIP, overrides := "max.connections.per.ip", "max.connections.per.ip.overrides"; b.v.long(perIP) == 0 && b.v[overrides] == "" {
		add(true, false, perIP, perIP+" can be 0 only together with "+overrides+": it would lock every client out", overrides)
	}
	if b.v.bool(remoteSystemEnable) && b.RemoteURL() == "" {
		add(false, true, remoteSystemEnable, remoteSystemEnable+"=true requires "+remoteURL, remoteURL)
	}
	if e := b.checkRocketMQ(); e != nil {
		out = append(out, conflict{Error: e, static: true})
	}
	if e := b.checkSecurity(); e != nil {
		out = append(out, conflict{Error: e, static: true})
	}
	return out
}

// ValidateTogether checks that the changed settings do not contradict any other effective setting. The arguments
// cluster and own are the new dynamic settings for all brokers and for this broker. An existing contradiction does not
// block unrelated changes.
func (b *Broker) ValidateTogether(cluster, own map[string]string, changed func(name string) bool) error {
	next, _ := b.resolve(cluster, own) // ValidateBroker reports invalid values
	for _, c := range next.conflicts() {
		if !c.static && slices.ContainsFunc(c.between, changed) {
			return c.Error
		}
	}
	return nil
}

// dropConflicts drops the contradictory settings that older versions accepted, and returns an error for each.
func dropConflicts(resolve func() *Broker, drop func(name string) bool) (*Broker, []*Error) {
	var left []*Error
	for {
		b, dropped := resolve(), false
		for _, c := range b.conflicts() {
			if c.Older && drop(c.Name) {
				left, dropped = append(left, c.Error), true
			}
		}
		if !dropped {
			return b, left
		}
	}
}
