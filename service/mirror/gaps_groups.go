package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/coordinator/group"
)

// The reasons for a share group of the source.
const (
	uncopiedShareGroup = "its offsets are not copied, so by default it skips its backlog. Let it finish in the " +
		"source, and set its offsets or its share.auto.offset.reset here. Then accept this entry"
	uncopiedShareSettings = "its offsets are copied, but not its settings, such as its isolation level. " +
		"Set them here with `balsa config set --group`. Then accept this entry"
)

// surveyGroups reads the source's groups, and lists those whose offsets cannot be copied. It returns all groups.
func (r *round) surveyGroups(
	ctx context.Context, img *meta.Image, src *source,
) (groups map[string]*sourceGroup, err error) {
	groups, err = src.groups(ctx, r.config.CopiesGroup)
	if err != nil {
		return groups, err
	}
	switch problem := src.checkCoordinators(ctx, r.source[group.Topic]); {
	case problem == nil:
	case errors.Is(problem, errCoordinatorsHidden):
		r.leaveOut(api.NoticeCoordinators, api.NoticeAll, problem.Error())
	case errors.Is(problem, errCoordinatorOffline) && r.givesUp(api.NoticeGroup, api.NoticeAll):
		r.leaveOut(api.NoticeGroup, api.NoticeAll, problem.Error())
		r.lacksGroups = true
	default:
		err = problem
	}
	for _, name := range sortedKeys(groups) {
		g := groups[name]
		r.groupTopics[name] = g.topics
		switch {
		case g.share && r.surveyShareGroup(img, src, g):
		case g.err == nil, errors.Is(g.err, kerr.GroupIDNotFound):
		case errors.Is(g.err, kerr.GroupAuthorizationFailed):
			r.leaveOut(api.NoticeGroup, name, "the source's user needs DESCRIBE on the group")
		case !kerr.IsRetriable(g.err), r.givesUp(api.NoticeGroup, name):
			r.leaveOut(api.NoticeGroup, name, "its offsets cannot be read: "+g.err.Error())
		default:
			err = cmp.Or(err, fmt.Errorf("reading the offsets of group %.100q: %w", name, g.err))
		}
	}
	return groups, err
}

// surveyShareGroup lists what the mirror cannot copy of a share group. It returns false if g.err remains to be handled.
func (r *round) surveyShareGroup(img *meta.Image, src *source, g *sourceGroup) (handled bool) {
	switch {
	case len(g.topics) > 0 && !slices.ContainsFunc(g.topics, r.selects), errors.Is(g.err, kerr.GroupIDNotFound):
		return true
	case !copiesShareGroups(img), g.err != nil && !kerr.IsRetriable(g.err):
		r.leaveOut(api.NoticeShareGroup, g.name, uncopiedShareGroup)
		return true
	case !src.balsa || src.names.renames() || !r.config.Definitions:
		r.leaveOut(api.NoticeShareGroup, g.name, uncopiedShareSettings)
	}

	if slices.ContainsFunc(g.offsets, func(o sourceOffset) bool { return o.offset < 0 && r.selects(o.topic) }) {
		g.err = kerr.LeaderNotAvailable
	}
	return g.err == nil
}

// copiedGroup is a group with the topics for which it has copied offsets in this cluster.
type copiedGroup struct {
	Group  []byte   `json:"group"`
	Topics []string `json:"topics"`
}

// methodCopied returns the groups that the receiver coordinates, and that have offsets from the named mirror.
var methodCopied = method[string, []copiedGroup]("copied")

func (s *Service) localCopied(_ context.Context, mirror string) (list []copiedGroup, err error) {
	groups, err := s.o.Groups.MirroredTopics(mirror)
	for name, topics := range groups {
		list = append(list, copiedGroup{[]byte(name), topics})
	}
	return list, err
}

// findDeletedGroups lists the groups with copied offsets that the source no longer shows. They are not deleted, because
// the source also omits the groups that its user may not see (rule M13).
func (w *worker) findDeletedGroups(ctx context.Context, r *round, groups map[string]*sourceGroup) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	img := w.node.Image()
	for t := range img.MirrorTopics(w.name) {
		if r.watches && t.Mirror.Reversed { // The source now copies such groups from here, so their entries stay.
			return
		}
	}
	r.comparedGroups = true
	for _, o := range methodCopied.CallAll(ctx, w.node, w.node.LiveBrokers(), w.name) {
		r.comparedGroups = r.comparedGroups && o.Err == nil
		for _, local := range o.Result {
			name := string(local.Group)
			if g := groups[name]; !r.config.CopiesGroup(name) || (g != nil && g.err != nil) {
				continue
			}
			gone := slices.DeleteFunc(local.Topics, func(topic string) bool {
				t := img.Topic(topic)
				_, inSource := slices.BinarySearch(r.groupTopics[name], topic)
				return inSource || t == nil || r.copies[t.ID] == nil
			})
			if len(gone) > 0 {
				r.leaveOut(api.NoticeDeletedGroup, name, "the source no longer shows its offsets for "+
					someNames("topic", gone)+", but their copies remain. `balsa group delete` removes them")
			}
		}
	}
}

// movedConflict is the reason for a group that has moved, and has then continued in the source.
const movedConflict = "it has been used in this cluster, but has newer offsets in the source. Stop it in both " +
	"clusters, and run `balsa group delete` here to copy them"

// compareMoved compares the offsets of a moved group in the two clusters. A lower offset in the source is normal,
// unless the group has committed there since it moved. The argument before is the previous outcome, or zero.
func (o *groupOutcome) compareMoved(
	img *meta.Image, r *round, offsets []group.MirroredOffset, local []int64, before groupOutcome,
) {
	if len(local) != len(offsets) { // the group has not moved, or its coordinator is older
		return
	}
	// An offset that has expired, or was deleted with its topic, is no commit.
	changed := before.offsets != nil && slices.ContainsFunc(o.offsets, func(now sourceOffset) bool {
		i, found := slices.BinarySearchFunc(before.offsets, now, byPartition)
		return !found || before.offsets[i].offset != now.offset
	})
	for i, from := range offsets {
		t := img.TopicByID(meta.TopicIDOf(from.Topic))
		if t == nil || t.Mirror == nil || t.Mirror.Reversed || from.Offset == local[i] {
			continue
		}
		o.behind = o.behind || from.Offset > local[i]
		o.ahead = o.ahead || (r.balsa && t.Mirrored() && from.Offset < local[i])
		// One round may see commits in both clusters. That is a quick move in a migration, but a drill in a standby.
		o.resumed = o.resumed || before.resumed || (changed && (before.Moved || o.ahead))
	}
}

func (o *groupOutcome) conflicts() bool { return o.behind || o.resumed }

// groupGaps returns a notice for each group whose offsets were read, but are not all committed here.
func (v *view) groupGaps(img *meta.Image, included map[meta.TopicID]int32) (notices []api.MirrorNotice) {
	for name, g := range v.latest.groups {
		add := func(kind, reason string) {
			notices = append(notices, api.MirrorNotice{Kind: kind, Name: name, Reason: reason})
		}
		switch outcome := v.groups[name]; {
		case outcome.conflicts():
			add(api.NoticeMovedGroup, movedConflict)
		case outcome.refused:
			add(api.NoticeGroup, outcome.Problem)
		case outcome.ahead:
			add(api.NoticeOffsets, "it has higher offsets here than in the source, so its consumers may skip records "+
				"after a switch. Unless they have moved here, run `balsa group delete` here to copy the source's offsets")
		}
		var waiting []string
		for _, o := range g.offsets {
			t := img.Topic(o.topic)
			if t == nil || t.Mirror == nil || (t.Mirrored() && (v.latest.copies[t.ID] == nil ||
				o.partition >= max(t.Mirror.Synced, included[t.ID]) || v.progress.of(t, o.partition).IsStopped())) {
				waiting = append(waiting, o.topic)
			}
		}
		if len(waiting) > 0 {
			add(api.NoticeOffsets, "the group's offsets wait for the copy of "+someNames("topic", slices.Compact(waiting))+
				". After a failover, check them with `balsa group describe`: without one, a consumer may skip records")
		}
	}
	return notices
}
