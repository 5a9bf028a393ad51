package mirror

import (
	"context"
	"maps"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/service/coordinator/group"
)

// safeOffsets returns offsets for the partitions of a failover that are in their first copy. A group gets its offset
// from the last finished round only if no other topic is incomplete. Otherwise its output may be lost (rule M7), so
// rewound is true, and it starts at the first record.
func (v *view) safeOffsets(topics []*meta.Topic, progress progressMap) (commits []groupCommit, rewound bool) {
	selected := map[string]*meta.Topic{}
	rewound = len(v.skipped) != 1 || v.latest.lacksTopics()
	for _, t := range topics {
		selected[t.Name] = t
		rewound = rewound || progress.whyStopped(t) != ""
	}
	for name, g := range v.groups {
		commit := groupCommit{Group: []byte(name)}
		for _, o := range g.offsets {
			t := selected[o.topic]
			if t == nil || !t.InFirstCopy(o.partition) {
				continue
			}
			at := progress.of(t, o.partition)
			if at == nil { // the failover must not claim to have set this group's offsets
				commit.Offsets = nil
				break
			}
			offset := at.Start
			if !rewound {
				offset = max(at.Start, min(o.offset, at.End))
			}
			commit.Offsets = append(commit.Offsets, group.MirroredOffset{Topic: t.ID[:], Partition: o.partition, Offset: offset})
		}
		if len(commit.Offsets) > 0 {
			commits = append(commits, commit)
		}
	}
	return commits, rewound
}

// commitSafeOffsets keeps consumers from skipping the records of an unfinished first copy, and says so in the result.
// It must precede the decision of a failover, which releases the consumers that wait for an offset (rule M10).
func (s *Service) commitSafeOffsets(
	ctx context.Context, a *action, v *view, topics []*meta.Topic, progress progressMap,
) {
	if v.latest == nil {
		return
	}
	commits, rewound := v.safeOffsets(topics, progress)
	set := map[string]bool{}
	for _, commit := range commits {
		set[string(commit.Group)] = true
	}
	if !a.DryRun {
		ctx, cancel := context.WithTimeout(ctx, refreshWait)
		defer cancel()
		outcomes, err := s.commitAll(ctx, commits, v.latest.began.UnixMilli())
		if err != nil { // the failover continues, and its result names the groups
			s.log.Warn("Cannot set the offsets of groups for a failover", "mirror", a.Name, "err", err)
			return
		}
		maps.DeleteFunc(set, func(name string, _ bool) bool { return outcomes[name].Problem != "" })
	}
	where := "at its position in the source, or at the end of a shorter copy"
	if rewound {
		where = "at the first record, so it processes old records again"
	}
	for i, n := range a.result.LeftOut {
		if n.Kind == api.NoticeOffsets && set[n.Name] {
			a.result.LeftOut[i].Reason += ". In the first copies that this failover ends, the group starts " + where
		}
	}
}
