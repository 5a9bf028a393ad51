package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Group is a group's configuration with every default resolved. Immutable.
type Group struct {
	ConsumerSessionTimeout    time.Duration // of a member of a KIP-848 group
	ConsumerHeartbeatInterval time.Duration
	Share                     Share
}

// ValidateGroup checks a group's overrides, each, against the broker's bounds, and together. The error is an *Error.
func ValidateGroup(overrides map[string]string, b *Broker) error {
	for _, name := range slices.Sorted(maps.Keys(overrides)) {
		s := groupByName[name]
		if s == nil {
			return unknown(ScopeGroup, name)
		}
		if err := s.Check(overrides[name]); err != nil {
			return err
		}
	}
	value := func(name string) int64 {
		v, ok := overrides[name]
		if !ok {
			v, _ = groupByName[name].inherited(b)
		}
		n, _ := strconv.ParseInt(strings.TrimSpace(v), 10, 64) // checked above
		return n
	}
	for _, name := range slices.Sorted(maps.Keys(groupBounds)) {
		n, lo, hi := value(name), groupBounds[name][0], groupBounds[name][1]
		switch _, set := overrides[name]; {
		case !set:
		case n < b.v.long(lo):
			return &Error{Name: name, Scope: ScopeGroup, Msg: fmt.Sprintf("%s must be greater than or equal to %s", name, lo)}
		case n > b.v.long(hi):
			return &Error{Name: name, Scope: ScopeGroup, Msg: fmt.Sprintf("%s must be less than or equal to %s", name, hi)}
		}
	}
	for _, kind := range []string{"consumer", "share"} {
		if session, beat := kind+".session.timeout.ms", kind+".heartbeat.interval.ms"; value(session) <= value(beat) {
			return &Error{Name: session, Scope: ScopeGroup, Msg: session + " must be greater than " + beat}
		}
	}
	return nil
}

// groupBounds are the broker settings that bound a group's.
var groupBounds = map[string][2]string{
	"consumer.session.timeout.ms":    {"group.consumer.min.session.timeout.ms", "group.consumer.max.session.timeout.ms"},
	"consumer.heartbeat.interval.ms": {"group.consumer.min.heartbeat.interval.ms", "group.consumer.max.heartbeat.interval.ms"},

	"share.session.timeout.ms":         {"group.share.min.session.timeout.ms", "group.share.max.session.timeout.ms"},
	"share.heartbeat.interval.ms":      {"group.share.min.heartbeat.interval.ms", "group.share.max.heartbeat.interval.ms"},
	"share.record.lock.duration.ms":    {"group.share.min.record.lock.duration.ms", "group.share.max.record.lock.duration.ms"},
	"share.delivery.count.limit":       {"group.share.min.delivery.count.limit", "group.share.max.delivery.count.limit"},
	"share.partition.max.record.locks": {"group.share.min.partition.max.record.locks", "group.share.max.partition.max.record.locks"},
}

// ResolveGroup puts a group's overrides over the broker's defaults; what lies outside the broker's bounds (they were
// others when it was set) counts as the bound. The result is usable even when an error is returned, as ResolveTopic's.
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
				v[s.Name] = strconv.FormatInt(min(max(v.long(s.Name), b.v.long(bounds[0])), b.v.long(bounds[1])), 10)
			}
		}
	}
	for name := range overrides {
		if groupByName[name] == nil {
			errs = append(errs, unknown(ScopeGroup, name))
		}
	}
	return Group{
		ConsumerSessionTimeout:    millis(v.long("consumer.session.timeout.ms")),
		ConsumerHeartbeatInterval: millis(v.long("consumer.heartbeat.interval.ms")),
		Share:                     shareOf(v),
	}, errors.Join(errs...)
}

// InheritedByGroup is a group setting's value where a group does not override it; "" for an unknown name.
func InheritedByGroup(name string, b *Broker) string {
	s := groupByName[name]
	if s == nil {
		return ""
	}
	v, _ := s.inherited(b)
	return v
}
