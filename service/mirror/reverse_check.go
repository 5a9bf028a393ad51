package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// This file refuses the reversals that would bring back a revoked permission (rule M15), or delete records or messages
// that the source keeps (rule M17).

// ruleSet holds the ACLs and definitions of a cluster, by their keys. A map is nil if it is unknown.
type ruleSet struct {
	acls        aclSet
	definitions map[string]definition
}

func ruleSetOf(img *meta.Image) ruleSet { return ruleSet{aclsOf(img), definitionsOf(img)} }

func (s *source) ruleSet(ctx context.Context, img *meta.Image) (p ruleSet, err error) {
	if p.acls, _, err = s.acls(ctx, config.ResolveMirror(nil)); err != nil && !errors.Is(err, errNoACLs) {
		return p, s.explain(err)
	}
	switch read, err := s.api().MirrorDefinitions(ctx, 0); {
	case err == nil:
		p.definitions, _ = decodeDefinitions(img, read.Definitions)
	case !isRefusal(err):
		return p, s.explain(err)
	}
	return p, nil
}

// revokedIn names the users and ACLs that a mirror has copied, and that p has but other lacks. It includes the
// users that differ, if changed is true or p has not changed them since a failover.
func (p ruleSet) revokedIn(other ruleSet, m *meta.Mirror, changed bool) (names []string) {
	copied := func(key string) bool { return owns(m, key) || owns(m, seenInSource+key) }
	for key, a := range p.acls {
		if _, exists := other.acls[key]; !exists && other.acls != nil && a.Allow && copied(key) {
			names = append(names, humanize.Name(a.String()))
		}
	}
	for key, d := range p.definitions {
		theirs, exists := other.definitions[key]
		outdated := !exists || ((changed || owns(m, d.contentKey())) && !d.equal(theirs))
		if d.isUser() && other.definitions != nil && copied(key) && outdated {
			names = append(names, d.name)
		}
	}
	slices.Sort(names)
	return names
}

// limitingKey matches a policy's definition that can delete messages.
var limitingKey = regexp.MustCompile(`"(max-(age|length|length-bytes)|message-ttl|expires)"`)

// limitsNotIn names the policies of p that can delete messages, and that other lacks in this form.
func (p ruleSet) limitsNotIn(other ruleSet) (names []string) {
	for key, d := range p.definitions {
		c, isPolicy := d.create.(meta.SetPolicy)
		if isPolicy && other.definitions != nil && !d.equal(other.definitions[key]) &&
			limitingKey.MatchString(c.Policy.Definition) {
			names = append(names, d.name)
		}
	}
	return names
}

// keepsMore reports whether a topic may keep more records with one value of a setting than with another.
func keepsMore(value, other string) bool {
	a, err := strconv.ParseInt(value, 10, 64)
	b, _ := strconv.ParseInt(other, 10, 64)
	return value != other && (err != nil || (b >= 0 && (a < 0 || a > b)))
}

// differences compares both clusters before a reversal, which makes this one prevail. With an error, the list may be
// incomplete.
func (s *source) differences(ctx context.Context, img *meta.Image, m *meta.Mirror, b *config.Broker) ([]string, error) {
	ours, selected := ruleSetOf(img), config.ResolveMirror(m.Settings)
	theirs, err := s.ruleSet(ctx, img)
	found := slices.Concat(ours.revokedIn(theirs, m, false), ours.limitsNotIn(theirs), theirs.limitsNotIn(ours))
	for key, a := range theirs.acls {
		if _, exists := ours.acls[key]; !exists && !a.Allow && !owns(m, key) && selected.CopiesACL(a.Name, a.Principal) {
			found = append(found, humanize.Name(a.String()))
		}
	}
	var promoted []string // Their settings no longer follow the source.
	for _, t := range topicsIn(img, m.Name, meta.MirrorPromoted) {
		promoted = append(promoted, t.Name)
	}
	settings, _, unread := s.settings(ctx, promoted)
	for _, topic := range promoted {
		for _, here := range config.DescribeTopic(img.Topic(topic).Configs, b) {
			if _, deletes := keepsAll[here.Name]; deletes && settings[topic] != nil && selected.CopiesProperty(here.Name) &&
				keepsMore(valueOf(settings[topic], here.Name), here.Value) {
				found = append(found, here.Name+" of topic "+topic)
			}
		}
	}
	slices.Sort(found)
	return slices.Compact(found), cmp.Or(err, unread)
}

// checkDifferences refuses a reversal between clusters that differ. A forced reversal reports the differences instead.
func (s *Service) checkDifferences(ctx context.Context, a *action, src *source, img *meta.Image, m *meta.Mirror) error {
	found, err := src.differences(ctx, img, m, s.node.Config())
	switch {
	case a.Force:
		if err != nil {
			found = slices.Insert(found, 0, fmt.Sprintf("whatever could not be compared (%v)", err))
		}
		a.result.Overrides = found
		return nil
	case len(found) > 0:
		return fmt.Errorf("a reversal could undo a revocation or delete data, because the clusters differ in %s. Make "+
			"them equal, or add --force to let this cluster prevail", humanize.List(found, 10))
	}
	return err
}

// checkNoneReturns refuses a switch back to an older version that still has users, passwords or ACLs that were revoked
// in this cluster. Such a version ignores changes to what it had as the primary, so they would be copied back.
func (s *Service) checkNoneReturns(ctx context.Context, name string, req api.MirrorReversal) error {
	img := s.node.Image()
	m := img.Mirror(name)
	if m == nil || m.Phase != meta.MirrorPromoted || countOwned(m) == 0 {
		return nil
	}
	settings := meta.Altered(m.Settings, req.Settings, false) // a dry run has not stored them
	src, err := s.connect(ctx, name, settings, m.SourceClusterID)
	if err != nil {
		return err
	}
	defer src.Close()
	theirs, err := src.ruleSet(ctx, img)
	if revoked := theirs.revokedIn(ruleSetOf(img), m, true); len(revoked) > 0 {
		return fmt.Errorf("the standby runs an older version, and has kept what was deleted or changed in the primary: "+
			"%s. Delete these in the standby, or upgrade it", humanize.List(revoked, 10))
	}
	return err
}
