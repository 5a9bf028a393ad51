package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// This file refuses the reversals that would bring back a revoked permission (rule M15), or delete records or messages
// that the source keeps (rule M17).

// ruleSet holds the ACLs and definitions of a cluster by their keys, and its secrets' digests by user. The ACLs and the
// definitions are nil if they are unknown.
type ruleSet struct {
	acls        aclSet
	definitions map[string]definition
	secrets     map[string]string
}

func ruleSetOf(img *meta.Image) ruleSet {
	return ruleSet{aclsOf(img), definitionsOf(img), secretsOf(img)}
}

func (s *source) ruleSet(ctx context.Context, img *meta.Image) (p ruleSet, err error) {
	if p.acls, _, err = s.acls(ctx, config.ResolveMirror(nil)); err != nil && !errors.Is(err, errNoACLs) {
		return p, s.explain(err)
	}
	if p.acls, err = s.migrateACLs(ctx, img, p.acls); err != nil {
		return p, s.explain(err)
	}
	if s.names.renames() { // such a mirror copies no definitions
		return p, nil
	}
	switch read, err := s.api().MirrorDefinitions(ctx, 0); {
	case err == nil:
		p.definitions, _ = decodeDefinitions(img, read.Definitions)
		p.secrets = read.SigningDigests
	case !isRefusal(err):
		return p, s.explain(err)
	}
	return p, nil
}

// permission is a password, a secret or an ACL that allows something.
type permission struct {
	name    string // as in the list of what a mirror lacks
	key     string // of the user or the ACL; empty for a secret
	content string // the key of a password or a secret in the class userAtFailover
	changed bool   // the other cluster has the user, with another password
}

// beyond returns the permissions that p has and other lacks, as far as a mirror selects them and other is known.
func (p ruleSet) beyond(other ruleSet, selected *config.Mirror) (found []permission) {
	for key, a := range p.acls {
		_, exists := other.acls[key]
		if !exists && other.acls != nil && a.Allow && selectsACL(selected, a) {
			found = append(found, permission{name: a.String(), key: key})
		}
	}
	if other.definitions == nil || !selected.Definitions {
		return found
	}

	for key, d := range p.definitions {
		if theirs, exists := other.definitions[key]; d.isUser() && !d.equal(theirs) {
			content := ownedKey(userAtFailover, string(meta.EncodeCommand(d.create)))
			found = append(found, permission{name: "User:" + d.owner(), key: key, content: content, changed: exists})
		}
	}
	for user, digest := range p.secrets {
		if digest != other.secrets[user] {
			found = append(found, permission{name: secretName(user), content: ownedKey(userAtFailover, digest)})
		}
	}
	return found
}

// namesOf returns the sorted names of the permissions that count.
func namesOf(permissions []permission, counts func(permission) bool) (names []string) {
	for _, p := range permissions {
		if counts(p) {
			names = append(names, humanize.Name(p.name))
		}
	}
	slices.Sort(names)
	return names
}

// revokedIn names the permissions of this cluster that its source lacks, unless the operator has accepted them.
func (p ruleSet) revokedIn(source ruleSet, m *meta.Mirror) []string {
	selected := config.ResolveMirror(m.Settings)
	return namesOf(p.beyond(source, selected), func(here permission) bool {
		// After a promotion, this cluster is the primary. What it has granted since then is no revocation.
		older := m.Phase.Copies() || owns(m, here.content) || (hasCopied(m, here.key) && !here.changed)
		return older && !selected.Accepts(revoked(here.name, "").ID())
	})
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
	found := slices.Concat(ours.revokedIn(theirs, m), ours.limitsNotIn(theirs), theirs.limitsNotIn(ours))
	topics, unlisted := s.topics(ctx)
	reach := newACLReach(img, m.Settings, selected, m.SourceClusterID, topics)
	for key, a := range theirs.acls {
		copied := selectsACL(selected, a) && reach.of(a) == withinMirror
		if _, exists := ours.acls[key]; !exists && !a.Allow && !owns(m, key) && copied {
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
	return slices.Compact(found), cmp.Or(err, unlisted, unread)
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
