package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"
)

// Group is a group's configuration with every default resolved. Immutable.
type Group struct {
	ConsumerSessionTimeout    time.Duration // for members of a KIP-848 group
	ConsumerHeartbeatInterval time.Duration
	Share                     Share
	Streams                   Streams
}

// Streams holds the settings of a streams group.
type Streams struct {
	SessionTimeout, HeartbeatInterval time.Duration
	InitialDelay                      time.Duration
	Standbys                          int
	Tags                              []string // the client tags that every member should have
}

// ValidateGroup checks a group's overrides individually, against the broker's bounds and against each other. The error
// is an *Error.
func ValidateGroup(overrides map[string]string, b *Broker) error {
	if err := validateEach(ScopeGroup, overrides); err != nil {
		return err
	}
	value := func(name string) int64 { return groupByName[name].effectiveLong(overrides, b) }
	for _, name := range slices.Sorted(maps.Keys(groupBounds)) {
		n, lo, hi := value(name), groupBounds[name][0], groupBounds[name][1]
		switch _, set := overrides[name]; {
		case !set:
		case lo != "" && n < b.v.long(lo):
			text := fmt.Sprintf("%s must be greater than or equal to %s (%d)", name, lo, b.v.long(lo))
			return &Error{Name: name, Scope: ScopeGroup, Msg: text}
		case n > b.v.long(hi):
			text := fmt.Sprintf("%s must be less than or equal to %s (%d)", name, hi, b.v.long(hi))
			return &Error{Name: name, Scope: ScopeGroup, Msg: text}
		}
	}
	for _, kind := range []string{"consumer", "share", "streams"} {
		if session, beat := kind+".session.timeout.ms", kind+".heartbeat.interval.ms"; value(session) <= value(beat) {
			return &Error{Name: session, Scope: ScopeGroup, Msg: session + " must be greater than " + beat}
		}
	}
	return nil
}

// groupBounds maps a group setting to the broker settings with its minimum, if it has one, and its maximum.
var groupBounds = map[string][2]string{
	"consumer.session.timeout.ms":    {"group.consumer.min.session.timeout.ms", "group.consumer.max.session.timeout.ms"},
	"consumer.heartbeat.interval.ms": {"group.consumer.min.heartbeat.interval.ms", "group.consumer.max.heartbeat.interval.ms"},

	"share.session.timeout.ms":         {"group.share.min.session.timeout.ms", "group.share.max.session.timeout.ms"},
	"share.heartbeat.interval.ms":      {"group.share.min.heartbeat.interval.ms", "group.share.max.heartbeat.interval.ms"},
	"share.record.lock.duration.ms":    {"group.share.min.record.lock.duration.ms", "group.share.max.record.lock.duration.ms"},
	"share.delivery.count.limit":       {"group.share.min.delivery.count.limit", "group.share.max.delivery.count.limit"},
	"share.partition.max.record.locks": {"group.share.min.partition.max.record.locks", "group.share.max.partition.max.record.locks"},

	"streams.session.timeout.ms": {"group.streams.min.session.timeout.ms", "group.streams.max.session.timeout.ms"},
	"streams.heartbeat.interval.ms": {
		"group.streams.min.heartbeat.interval.ms", "group.streams.max.heartbeat.interval.ms",
	},
	"streams.num.standby.replicas": {"", "group.streams.max.standby.replicas"},
}

// ResolveGroup applies a group's overrides to the broker's defaults. Values are clamped to the broker's bounds, which
// may have changed since they were set. As with ResolveTopic, the result is usable even if there is an error.
func ResolveGroup(overrides map[string]string, b *Broker) (Group, error) {
	var errs []error
	v := values{}
	for _, s := range groupSettings {
		v[s.Name], _ = s.inherited(b)
		if o, ok := overrides[s.Name]; ok {
			if err := s.Check(o); err != nil {
				errs = append(errs, err)
			} else {
				v[s.Name] = s.canonical(o)
			}
			if bounds, ok := groupBounds[s.Name]; ok {
				n := v.long(s.Name)
				if bounds[0] != "" {
					n = max(n, b.v.long(bounds[0]))
				}
				v[s.Name] = strconv.FormatInt(min(n, b.v.long(bounds[1])), 10)
			}
		}
	}
	for name := range overrides {
		if groupByName[name] == nil {
			errs = append(errs, unknown(ScopeGroup, name))
		}
	}

	const limit = "share.delivery.count.limit"
	share := shareOf(v)
	_, source := groupByName[limit].inherited(b)
	share.DefaultLimit = source == SourceDefault && !has(overrides, limit)
	return Group{
		ConsumerSessionTimeout:    millis(v.long("consumer.session.timeout.ms")),
		ConsumerHeartbeatInterval: millis(v.long("consumer.heartbeat.interval.ms")),
		Share:                     share,
		Streams: Streams{
			SessionTimeout:    millis(v.long("streams.session.timeout.ms")),
			HeartbeatInterval: millis(v.long("streams.heartbeat.interval.ms")),
			InitialDelay:      millis(v.long("streams.initial.rebalance.delay.ms")),
			Standbys:          int(v.long("streams.num.standby.replicas")),
			Tags:              SplitList(v["streams.rack.aware.assignment.tags"]),
		},
	}, errors.Join(errs...)
}

// InheritedByGroup returns the value of a group setting for groups that do not override it. It returns "" for an
// unknown name.
func InheritedByGroup(name string, b *Broker) string {
	s := groupByName[name]
	if s == nil {
		return ""
	}
	v, _ := s.inherited(b)
	return v
}
