package mirror

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// This file keeps the list of what a mirror lacks (rule M16). Rounds add to it with round.leaveOut.

const (
	// maxNotices limits the entries that are listed by name. One entry for each kind stands for the others.
	maxNotices = 1000
	// othersName is the name of such an entry.
	othersName = "..."
	// maxNoticeText limits the bytes of a name and of a reason.
	maxNoticeText = 500
)

// protections are the settings without which a topic would lose records, or accept invalid ones.
var protections = []string{config.RestoreHold, config.KeyValidation, config.ValueValidation}

// severityOf says what follows from an entry. A promotion or failover has settled the entries that it reported.
func severityOf(n api.MirrorNotice, settings *config.Mirror, promoted bool) string {
	all := n.Name == api.NoticeAll
	excluded := (n.IsTopic() && !settings.CopiesTopic(n.Name)) || (n.IsGroup() && !settings.CopiesGroup(n.Name))
	switch {
	case settings.Accepts(n.ID()), excluded && !all && n.Name != othersName && len(n.Name) < maxNoticeText:
		return api.SeverityAccepted
	case n.Kind == api.NoticeNewTopic, n.Kind == api.NoticeMovedGroup, n.Kind == api.NoticeLateMessages:
		return api.SeverityMissing
	case promoted:
		return api.SeverityNote
	case n.Kind == api.NoticeTopic, n.Kind == api.NoticeGroup, n.Kind == api.NoticeACL && all,
		n.Kind == api.NoticeACLConflict, n.Kind == api.NoticeQueue:
		return api.SeverityMissing
	case n.Kind == api.NoticeShareGroup, n.Kind == api.NoticeMessages, n.Kind == api.NoticeSetting && all,
		n.Kind == api.NoticeRevoked, n.Kind == api.NoticeOlderRecords,
		n.Kind == api.NoticeWideACL, n.Kind == api.NoticeSecurity,
		n.Kind == api.NoticeSetting && slices.Contains(protections, n.Name):
		return api.SeverityBlocking
	}
	return api.SeverityNote
}

// rank sets the severities of notices, and sorts them with the most severe first.
func rank(notices []api.MirrorNotice, m *meta.Mirror) []api.MirrorNotice {
	if len(notices) == 0 {
		return nil
	}
	settings := config.ResolveMirror(m.Settings)
	for i, n := range notices {
		notices[i].Severity = severityOf(n, settings, !m.Phase.Copies())
	}
	order := []string{api.SeverityMissing, api.SeverityBlocking, api.SeverityNote, api.SeverityAccepted}
	slices.SortFunc(notices, func(a, b api.MirrorNotice) int {
		return cmp.Or(slices.Index(order, a.Severity)-slices.Index(order, b.Severity),
			strings.Compare(b.Kind, a.Kind), // topics come first
			strings.Compare(a.Name, b.Name), strings.Compare(a.Reason, b.Reason))
	})
	return slices.Compact(notices)
}

// storedForm limits the size of a ranked list.
func storedForm(notices []api.MirrorNotice) (entries []meta.MirrorGap) {
	others := map[string]bool{}
	for _, n := range notices {
		switch {
		case len(entries) < maxNotices && n.Name != othersName:
			entries = append(entries, meta.MirrorGap{Kind: n.Kind, Name: shorten(n.Name), Reason: shorten(n.Reason)})
		case n.Severity != api.SeverityAccepted:
			others[n.Kind] = true
		}
	}
	for _, kind := range sortedKeys(others) {
		entries = append(entries, meta.MirrorGap{Kind: kind, Name: othersName, Reason: "there are too many to list"})
	}
	return entries
}

func shorten(text string) string { return text[:min(len(text), maxNoticeText)] }

// listed returns the names of the recorded entries of one kind.
func (v *view) listed(m *meta.Mirror, kind string) map[string]bool {
	names := map[string]bool{}
	for _, g := range m.Gaps.Entries {
		if g.Kind == kind {
			names[g.Name] = true
		}
	}
	return names
}

// gaps returns what a mirror lacks, the most severe first.
func (v *view) gaps(img *meta.Image, m *meta.Mirror) []api.MirrorNotice {
	deleted := deletedCopies(img, m, v.listed(m, api.NoticeTopic))
	return rank(slices.Concat(v.notices(m), deleted, stoppedCopies(img, m)), m)
}

// stoppedCopies returns a notice for each topic that the metadata has stopped. The recorded list follows only with a
// later round, which never comes if the source is lost.
func stoppedCopies(img *meta.Image, m *meta.Mirror) (notices []api.MirrorNotice) {
	for t := range img.MirrorTopics(m.Name) {
		if reason := t.Mirror.Stopped; reason != "" && t.Mirrored() && len(notices) < maxNotices {
			notices = append(notices, api.MirrorNotice{Kind: api.NoticeRecords, Name: t.Name, Reason: shorten(reason)})
		}
	}
	return notices
}

// notices returns the recorded entries.
func (v *view) notices(m *meta.Mirror) (notices []api.MirrorNotice) {
	for _, g := range m.Gaps.Entries {
		notices = append(notices, api.MirrorNotice{Kind: g.Kind, Name: g.Name, Reason: g.Reason})
	}
	return notices
}

// recordGaps brings the list up to date with the latest round. The argument included is that of worker.finish, or nil.
func (w *worker) recordGaps(ctx context.Context, included map[meta.TopicID]int32) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	return w.s.propose(ctx, func(img *meta.Image) error {
		m, v := w.mirror(img), w.snapshot()
		if m == nil || m.Paused || v.latest == nil || v.latest.watches == m.Phase.Copies() {
			return nil // the mirror has changed during the round, whose findings may result from that
		}
		next := v.nextGaps(img, m, included)
		if next.Known == m.Gaps.Known && slices.Equal(next.Entries, m.Gaps.Entries) {
			return nil
		}
		err := w.node.Metadata.Change(ctx, meta.SetMirrorGaps{Name: m.Name, Revision: m.Revision, Gaps: next})[0]
		if err != nil {
			return fmt.Errorf("storing what the mirror lacks: %w", err)
		}
		return nil
	})
}

// nextGaps returns the findings of the latest round, and the earlier entries that it could not check.
func (v *view) nextGaps(img *meta.Image, m *meta.Mirror, included map[meta.TopicID]int32) meta.MirrorGaps {
	r := v.latest
	notices := slices.Concat(r.leftOut, v.groupGaps(img, included), v.partitionGaps(img, m))
	found := map[[2]string]bool{}
	for _, n := range notices {
		found[[2]string{n.Kind, shorten(n.Name)}] = true
	}
	for _, n := range v.notices(m) {
		if !found[[2]string{n.Kind, n.Name}] && !v.rechecked(n) {
			notices = append(notices, n)
		}
	}
	return meta.MirrorGaps{Known: m.Gaps.Known || (r.whole && !r.watches), Entries: storedForm(rank(notices, m))}
}

// rechecked reports whether the latest round would have found an entry again if it still applied.
func (v *view) rechecked(n api.MirrorNotice) bool {
	r := v.latest
	switch {
	case !r.whole:
		return false
	case n.Kind == api.NoticeGroup && r.groups[n.Name] != nil: // its offsets arrive only when a round finishes
		return v.groups[n.Name].offsets != nil
	case n.Kind == api.NoticeGroup && n.Name == api.NoticeAll:
		return !r.watches && len(v.groups) >= len(r.groups)
	case n.Kind == api.NoticeMovedGroup:
		return v.groups != nil
	case n.Kind == api.NoticeDeletedGroup:
		return r.comparedGroups
	case n.Kind == api.NoticeTopic && r.postponed[n.Name]:
		return false
	}
	return !r.watches || n.Kind == api.NoticeNewTopic || n.Kind == api.NoticeMessages || n.Kind == api.NoticeLateMessages
}

// partitionGaps returns a notice for each reason why a topic is known to lack records.
func (v *view) partitionGaps(img *meta.Image, m *meta.Mirror) (notices []api.MirrorNotice) {
	for t := range img.MirrorTopics(m.Name) {
		add := func(reason string) {
			notices = append(notices, api.MirrorNotice{Kind: api.NoticeRecords, Name: t.Name, Reason: reason})
		}
		stray, lost, missed := false, false, false
		for p := range int32(len(t.Partitions)) {
			at := v.progress.of(t, p)
			stray = stray || (m.Phase.Copies() && v.latest.copies[t.ID].stray(img, t, p) != nil)
			lost = lost || (at != nil && at.Lost != nil)
			missed = missed || (at != nil && at.MissedTombstones)
		}

		if stray {
			add("the source has records that were not copied before the topic's promotion")
		}
		if lost {
			add("the source deleted records before they were copied")
		}
		if missed {
			add("the copy may have missed tombstones")
		}
		if reason := v.progress.whyStopped(t); reason != "" {
			add(reason)
		}
	}
	return notices
}

// checkNothingLacks returns an error if the list prevents a promotion. Only the entries that matter count.
func (v *view) checkNothingLacks(img *meta.Image, m *meta.Mirror, matters func(api.MirrorNotice) bool) error {
	var names []string
	reason := ""
	for _, n := range v.gaps(img, m) {
		if n.Blocks() && matters(n) {
			names, reason = append(names, n.Kind+" "+humanize.Name(n.Name)), cmp.Or(reason, n.Reason)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("the mirror does not copy %s (%s). `balsa mirror status %s` lists what this cluster lacks. "+
		"Remove the causes, accept entries with `balsa mirror alter %[3]s --accept KIND:PATTERN,...`, or add --force",
		humanize.List(names, 10), reason, m.Name)
}

// concerns reports whether an entry may matter to the applications of the selected topics.
func (v *view) concerns(n api.MirrorNotice, selected func(topic string) bool) bool {
	switch {
	case n.IsTopic(), n.Kind == api.NoticeMessages, n.Kind == api.NoticeQueue, n.Kind == api.NoticeOlderRecords:
		return selected(n.Name)
	case n.IsGroup() && v.latest != nil && len(v.latest.groupTopics[n.Name]) > 0:
		return slices.ContainsFunc(v.latest.groupTopics[n.Name], selected)
	}
	return n.Kind != api.NoticeSetting || slices.Contains(protections, n.Name)
}
