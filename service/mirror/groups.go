package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/coordinator/group"
	"github.com/balsa-broker/balsa/service/queue/share"
)

const (
	// offsetsPerCall is the number of offsets from which the commits for one broker are split into several calls.
	offsetsPerCall = 20_000
	// parallelCommits is the number of groups that a coordinator commits at a time.
	parallelCommits = 64
)

// groupOutcome is what a finished round did with a group.
type groupOutcome struct {
	offsets []sourceOffset // those that the round had read
	Moved   bool           `json:"moved,omitempty"`   // the coordinator refused them (rule M9)
	Problem string         `json:"problem,omitempty"` // why some offsets were not committed
	Local   []int64        `json:"local,omitempty"`   // for a moved group: its own offset for each one of the commit

	refused bool // the coordinator has reported the problem, so waiting does not help
	behind  bool // it has moved, but the source has a higher offset
	ahead   bool // it has run here, and a Balsa source has a lower offset
	resumed bool // it has moved, but has committed other offsets in the source since
}

// readGroups reads the groups' offsets for the topics that the mirror copies.
func (w *worker) readGroups(ctx context.Context, r *round) (err error) {
	if !r.config.CopiesGroups() {
		r.comparedGroups = true
		return nil
	}
	groups, err := r.surveyGroups(ctx, w.node.Image(), w.source)
	if err == nil && !r.lacksGroups {
		w.findDeletedGroups(ctx, r, groups)
	}
	img, previous := w.node.Image(), w.snapshot().latest
	m := w.mirror(img)
	r.groups = map[string]*sourceGroup{}
	for _, name := range sortedKeys(groups) {
		g := groups[name]
		if g.err != nil || (g.share && !copiesShareGroups(img)) {
			continue
		}
		g.offsets = slices.DeleteFunc(g.offsets, func(o sourceOffset) bool {
			if t := img.Topic(o.topic); t != nil && t.Mirror != nil && t.Mirror.Name == w.name {
				return t.Mirror.FailedOver || o.offset < 0 || (g.share && t.HasLedger()) // the ledger has that position
			}
			return m == nil || !m.Phase.Copies() || !r.selects(o.topic)
		})
		if len(g.offsets) == 0 {
			continue
		}
		// A consumer that assigns its partitions itself is no member, but its commits give it away.
		if previous != nil && previous.groups[name] != nil {
			before := previous.groups[name]
			g.committing = !before.active && !slices.Equal(before.offsets, g.offsets)
		}
		r.groups[name] = g
	}
	return err
}

// copiesShareGroups reports whether all coordinators can take over the start offsets of a share group.
func copiesShareGroups(img *meta.Image) bool {
	return img.Feature(meta.FeatureBalsa) >= meta.GrowthLevel && share.Enabled(img) == nil
}

// groupCommit is the offsets of one group, on their way to its coordinator.
type groupCommit struct {
	Group   []byte                 `json:"group"` // not a string, because JSON would replace invalid UTF-8
	Offsets []group.MirroredOffset `json:"offsets"`
	Share   bool                   `json:"share,omitempty"`
}

type commitRequest struct {
	ReadAt int64         `json:"read_at"`
	Groups []groupCommit `json:"groups"`
}

// methodCommit commits offsets in the groups that the receiver coordinates. It returns one outcome for each group.
var methodCommit = method[commitRequest, []groupOutcome]("commit")

// commitGroups commits a round's offsets for the included partitions, and for topics that had a planned promotion.
func (w *worker) commitGroups(
	ctx context.Context, r *round, included map[meta.TopicID]int32, progress progressMap,
) (map[string]groupOutcome, error) {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	img := w.node.Image()
	promotedAreWhole := r.promotedAreWhole(img)
	outcomes := map[string]groupOutcome{}
	var commits []groupCommit
	for name, g := range r.groups {
		commit, outcome := groupCommit{Group: []byte(name), Share: g.share}, groupOutcome{offsets: g.offsets}
		for _, o := range g.offsets {
			t := img.Topic(o.topic)
			problem := ""
			switch {
			case t == nil || r.copies[t.ID] == nil || int(o.partition) >= len(t.Partitions):
				problem = "is not being copied"
			case t.Mirrored() && o.partition >= included[t.ID]:
				problem = "is in its first copy"
			case t.Mirrored() && progress.of(t, o.partition).IsStopped():
				problem = "is stopped"
			case !t.Mirrored() && (t.Mirror.FailedOver || !promotedAreWhole):
				problem = "is promoted, and the source may have records that this cluster lacks"
			default:
				commit.Offsets = append(commit.Offsets,
					group.MirroredOffset{Topic: t.ID[:], Partition: o.partition, Offset: o.offset, Metadata: []byte(o.metadata)})
				continue
			}
			outcome.Problem = cmp.Or(outcome.Problem, "partition "+partitionName(o.topic, o.partition)+" "+problem)
		}
		outcomes[name] = outcome
		commits = append(commits, commit)
	}
	results, err := w.s.commitAll(ctx, commits, r.began.UnixMilli())
	if err != nil {
		return nil, err
	}
	v := w.snapshot()
	before := v.groups
	if m := w.mirror(img); before == nil && m != nil { // a new controller continues from the stored list
		before = map[string]groupOutcome{}
		for name := range v.listed(m, api.NoticeMovedGroup) {
			before[name] = groupOutcome{resumed: true}
		}
	}
	for _, commit := range commits {
		name := string(commit.Group)
		outcome, result := outcomes[name], results[name]
		outcome.Moved, outcome.Problem = result.Moved, cmp.Or(result.Problem, outcome.Problem)
		outcome.refused = result.Problem != ""
		outcome.compareMoved(img, r, commit.Offsets, result.Local, before[name])
		outcomes[name] = outcome
	}
	return outcomes, nil
}

// promotedAreWhole reports whether the source has not grown since the planned promotions. Only then does rule M7 allow
// to copy further offsets for those topics, so that consumers can move after their producers.
func (r *round) promotedAreWhole(img *meta.Image) bool {
	for id, c := range r.copies {
		t := img.TopicByID(id)
		if t == nil || t.Mirrored() || t.Mirror.FailedOver {
			continue
		}
		if t.Mirror.Phase == meta.MirrorOpening || slices.Contains(c.ends, -1) {
			return false
		}
		// During a reversal, stray cannot tell the source's own records from those that it has copied from here.
		if m := img.Mirror(t.Mirror.Name); m != nil && m.Reverse != "" && !t.Mirror.Reversed {
			return false
		}
		for p := range int32(len(c.ends)) {
			if c.stray(img, t, p) != nil {
				return false
			}
		}
	}
	return true
}

// stray returns the offsets that the source has beyond the promotion of a partition, or nil.
func (c *copyRead) stray(img *meta.Image, t *meta.Topic, p int32) *api.OffsetRange {
	link := t.Mirror
	if c == nil || int(p) >= len(c.ends) || link.Phase != meta.MirrorPromoted || link.Reversed {
		return nil
	}
	if m := img.Mirror(link.Name); m != nil && m.Reverse != "" && !link.FailedOver {
		return nil // the source is closed, and may already be copying from this cluster
	}
	from := int64(0)
	if int(p) < len(link.Ends) {
		from = link.Ends[p]
	}
	if c.ends[p] <= from {
		return nil
	}
	return &api.OffsetRange{From: from, To: c.ends[p]}
}

// commitAll sends commits to their coordinators, and returns the outcomes by group.
func (s *Service) commitAll(ctx context.Context, commits []groupCommit, readAt int64) (map[string]groupOutcome, error) {
	byCoordinator := map[int32][]groupCommit{}
	for _, commit := range commits {
		node, err := s.o.Groups.Find(ctx, string(commit.Group))
		if err != nil {
			return nil, fmt.Errorf("finding the coordinator of group %.100q: %w", commit.Group, err)
		}
		byCoordinator[node] = append(byCoordinator[node], commit)
	}
	var mu sync.Mutex // guards outcomes
	outcomes := map[string]groupOutcome{}
	err := eachBroker(slices.Sorted(maps.Keys(byCoordinator)), func(node int32) error {
		size := func(c groupCommit) int { return 1 + len(c.Offsets) }
		for _, some := range meta.ChunksBySize(byCoordinator[node], offsetsPerCall, size) {
			results, err := methodCommit.Call(ctx, peers{s.node}, node, commitRequest{readAt, some})
			if err == nil && len(results) != len(some) {
				err = fmt.Errorf("broker %d answered for %d of %d groups", node, len(results), len(some))
			}
			if err != nil {
				return fmt.Errorf("committing group offsets: %w", err)
			}
			mu.Lock()
			for i, commit := range some {
				outcomes[string(commit.Group)] = results[i]
			}
			mu.Unlock()
		}
		return nil
	})
	return outcomes, err
}

func (s *Service) commitLocal(ctx context.Context, req commitRequest) ([]groupOutcome, error) {
	outcomes := make([]groupOutcome, len(req.Groups))
	var commits errgroup.Group
	commits.SetLimit(parallelCommits)
	for i, g := range req.Groups {
		commits.Go(func() error {
			switch local, err := s.commitGroup(ctx, g, req.ReadAt); {
			case errors.Is(err, group.ErrMoved):
				outcomes[i].Moved, outcomes[i].Local = true, local
			case errors.Is(err, kerr.OffsetMetadataTooLarge):
				outcomes[i].Problem = "the metadata of an offset is longer than offset.metadata.max.bytes in this cluster"
			case errors.Is(err, kerr.InvalidGroupID), errors.Is(err, kerr.PolicyViolation):
				outcomes[i].Problem = "its name is too long, or this cluster has too many groups"
			case err != nil:
				return fmt.Errorf("group %.100q: %w", g.Group, err)
			}
			return nil
		})
	}
	return outcomes, commits.Wait()
}

// commitGroup commits the offsets of one group. With group.ErrMoved, it returns the group's own offsets.
func (s *Service) commitGroup(ctx context.Context, g groupCommit, readAt int64) ([]int64, error) {
	if g.Share {
		return s.o.Groups.CommitMirroredShare(ctx, string(g.Group), g.Offsets)
	}
	if err := s.o.Groups.CommitMirrored(ctx, string(g.Group), g.Offsets, readAt); !errors.Is(err, group.ErrMoved) {
		return nil, err
	}
	local, err := s.o.Groups.LocalOffsets(string(g.Group), g.Offsets)
	return local, cmp.Or(err, group.ErrMoved)
}

// groupStatus says of each group whether it may move.
func (v *view) groupStatus(m *meta.Mirror) []api.MirrorGroup {
	if v.latest == nil {
		return nil
	}
	var list []api.MirrorGroup
	for _, name := range sortedKeys(v.latest.groups) {
		g, outcome := v.latest.groups[name], v.groups[name]
		status := api.MirrorGroup{Name: name, ActiveAtSource: g.active || g.committing, Offsets: len(g.offsets)}
		status.Topics = g.topics
		switch {
		case outcome.conflicts() && !v.latest.config.Accepts(api.NoticeMovedGroup+":"+name):
			status.State, status.Reason = api.GroupMoved, movedConflict
		case outcome.Moved && !g.active && !slices.Equal(outcome.offsets, g.offsets):
			status.State, status.Reason = api.GroupMoved, "its offsets in the source have just changed"
		case outcome.Moved:
			status.State = api.GroupMoved
		case status.ActiveAtSource:
			status.State, status.Reason = api.GroupActive, outcome.Problem
		case outcome.Problem != "" || !slices.Equal(outcome.offsets, g.offsets):
			status.State = api.GroupWaiting
			status.Reason = cmp.Or(outcome.Problem, "its last offsets wait for the records before them")
		case m.Paused || v.err != nil || !v.latest.whole:
			status.State, status.Reason = api.GroupWaiting, "the mirror is paused or failing, so it may have newer offsets"
		default:
			status.State = api.GroupReady
		}
		list = append(list, status)
	}
	return list
}
