package share

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/filter"
	"github.com/balsa-broker/balsa/protocol/record"
)

// settings are a group's settings, with its filters compiled. They are immutable.
type settings struct {
	config.Share
	filters []*filter.Filter // a record must match all of them
	err     error            // set if a filter is invalid; the group then receives no records at all
}

func newSettings(overrides map[string]string, b *config.Broker) *settings {
	group, _ := config.ResolveGroup(overrides, b) // invalid values are treated as unset
	set := &settings{Share: group.Share}
	for name, expression := range map[string]string{config.FilterTags: set.FilterTags, config.FilterSQL: set.FilterSQL} {
		if f, err := compile(name, expression); err != nil {
			set.err = fmt.Errorf("%s: %w", name, err)
		} else if f != nil {
			set.filters = append(set.filters, f)
		}
	}
	return set
}

// compile compiles the filter expression of a setting. It returns nil for an empty expression.
func compile(setting, expression string) (*filter.Filter, error) {
	switch {
	case strings.TrimSpace(expression) == "":
		return nil, nil
	case setting == config.FilterTags:
		return filter.Tags(expression)
	}
	return filter.SQL(expression)
}

func (s *settings) filtered() bool { return len(s.filters) > 0 }

// match reports whether a record passes the group's filters. If several headers have the same name, the last is used.
func (s *settings) match(r *record.Record) bool {
	header := func(name string) (v filter.Value) {
		r.Headers(func(h record.Header) bool {
			if string(h.Key) == name && h.Value != nil {
				v = filter.Text(string(h.Value))
			}
			return true
		})
		return v
	}
	for _, f := range s.filters {
		if !f.Match(header) {
			return false
		}
	}
	return true
}

// resolved caches the settings of the groups for one metadata image.
type resolved struct {
	image  *meta.Image
	broker *config.Broker
	common *settings // for groups without overrides
	groups sync.Map  // *settings by group
}

// settings returns the current settings of a group.
func (s *Service) settings(group string) *settings {
	img, b := s.node.Image(), s.node.Config()
	r := s.resolved.Load()
	if r == nil || r.image != img || r.broker != b {
		r = &resolved{image: img, broker: b, common: newSettings(nil, b)}
		s.resolved.Store(r)
	}
	overrides := img.GroupConfig(group)
	if overrides == nil {
		return r.common
	}
	set, ok := r.groups.Load(group)
	if !ok {
		set, _ = r.groups.LoadOrStore(group, newSettings(overrides, b))
	}
	return set.(*settings)
}

// LockDuration returns the duration of a group's acquisition locks.
func (s *Service) LockDuration(group string) time.Duration { return s.settings(group).LockDuration }

// CheckSetting validates a group setting that contains a filter or topic names. The error is a *config.Error.
func CheckSetting(name, value string, img *meta.Image, b *config.Broker) error {
	var err error
	switch value = strings.TrimSpace(value); name {
	case config.FilterTags, config.FilterSQL:
		var f *filter.Filter
		f, err = compile(name, value)
		if f != nil {
			err = f.CheckCost()
		}
	case config.DeadLetterTopic:
		if value != "" {
			_, err = letterTopic(value, img, b)
		}
	}
	if err != nil {
		return &config.Error{Name: name, Scope: config.ScopeGroup, Msg: fmt.Sprintf("Invalid value %.200s for configuration %s: %v", value, name, err)}
	}
	return nil
}

// takesLetters is the setting that allows a topic to be used as a dead-letter topic.
const takesLetters = "errors.deadletterqueue.group.enable"

// letterTopic validates and returns a dead-letter topic. It returns nil, nil if the topic should be created.
func letterTopic(name string, img *meta.Image, b *config.Broker) (*meta.Topic, error) {
	t := img.Topic(name)
	local := meta.PlainName(name)
	switch {
	case strings.HasPrefix(local, "__"):
		return nil, errors.New("names that begin with __ are for internal topics")
	case !strings.HasPrefix(local, b.DeadLetterPrefix()):
		return nil, fmt.Errorf("the name must begin with %q (errors.deadletterqueue.topic.name.prefix)", b.DeadLetterPrefix())
	case t == nil && b.CreateDeadLetterTopics():
		return nil, meta.ValidateStoredName(name)
	case t == nil:
		return nil, errors.New("there is no such topic; create it with " + takesLetters + "=true")
	case !strings.EqualFold(strings.TrimSpace(t.Configs[takesLetters]), "true"):
		return nil, errors.New("the topic needs " + takesLetters + "=true")
	}
	if c, _ := config.ResolveTopic(t.Configs, b); c.CleanupCompact {
		return nil, errors.New("the topic is compacted, and would lose dead-lettered records")
	}
	return t, nil
}
