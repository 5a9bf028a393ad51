package mirror

import (
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
)

// A source omits the topics that its user may not describe. Asked for one by name, it reports the missing permission,
// whether or not the topic exists.

const (
	// sampleSuffix completes a prefix to a name that stands for all topics with that prefix.
	sampleSuffix = "balsa-mirror-permission-check"
	// hiddenPause is how long an answer is reused while no ACL changes, because the source logs each denial.
	hiddenPause = 10 * time.Minute
)

// unlistedNames returns the selected names that the patterns in include or the source's ACLs suggest, but that the
// source does not list.
func unlistedNames(settings *config.Mirror, include string, acls aclSet, listed map[string]*sourceTopic) []string {
	names := map[string]bool{}
	add := func(name string, whole bool) {
		if !whole {
			name += sampleSuffix
		}
		if name != "" && name != "*" && listed[name] == nil && settings.CopiesTopic(name) {
			names[name] = true
		}
	}
	qualify := renamingOf(settings).qualify
	add(qualify(""), false)
	for pattern := range strings.SplitSeq(include, ",") {
		if re, err := regexp.Compile(strings.TrimSpace(pattern)); err == nil {
			if prefix, whole := re.LiteralPrefix(); prefix != "" {
				add(qualify(prefix), whole)
			}
		}
	}
	for _, a := range acls {
		if a.Type == kmsg.ACLResourceTypeTopic {
			add(a.Name, !a.Prefixed)
		}
	}
	return sortedKeys(names)
}

// hiddenTopics returns a notice for each of the names that the source's user may not describe.
func (s *source) hiddenTopics(ctx context.Context, names []string) (notices []api.MirrorNotice, err error) {
	for some := range slices.Chunk(names, topicsPerRequest) {
		described, err := s.describe(ctx, some)
		if err != nil {
			return nil, err
		}
		for _, name := range some {
			if t := described[name]; t != nil && errors.Is(t.err, kerr.TopicAuthorizationFailed) {
				notices = append(notices, api.MirrorNotice{
					Kind: api.NoticeHiddenTopic, Name: strings.Replace(name, sampleSuffix, "*", 1),
					Reason: "the source may have such topics that its user cannot see. Allow it READ and " +
						"DESCRIBE_CONFIGS on all selected topics, or select fewer",
				})
			}
		}
	}
	return notices, nil
}

// hiddenMemory is the last answer of source.hiddenTopics, with the conditions under which it was given.
type hiddenMemory struct {
	asked   time.Time
	names   []string
	acls    aclSet
	notices []api.MirrorNotice
}

// findHiddenTopics lists the selected topics that the source would not show.
func (w *worker) findHiddenTopics(ctx context.Context, r *round, m *meta.Mirror) error {
	known, err := w.source.unlistedTeamTopics(ctx, r.config, r.source)
	if err != nil {
		return err
	}
	names := union(unlistedNames(r.config, m.Settings[config.MirrorTopicsInclude], r.acls, r.source), known)
	last := &w.source.hidden
	if r.began.Sub(last.asked) >= hiddenPause || !slices.Equal(names, last.names) || !maps.Equal(r.acls, last.acls) {
		notices, err := w.source.hiddenTopics(ctx, names)
		if err != nil {
			return err
		}
		*last = hiddenMemory{asked: r.began, names: names, acls: r.acls, notices: notices}
	}
	r.leftOut = append(r.leftOut, withKnownTopics(last.notices, known)...)
	return nil
}
