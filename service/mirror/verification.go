package mirror

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/service/mirror/verify"
)

// Verification prepares the comparison of a mirror's topics with its source. The argument topics is a list of patterns,
// or empty for all topics. The client local connects to this cluster. The verification takes it over.
func (s *Service) Verification(
	ctx context.Context, name, topics string, local *kgo.Client,
) (*verify.Verification, error) {
	img := s.node.Image()
	m, err := img.FindMirror(name)
	if err != nil {
		return nil, err
	}
	settings := config.ResolveMirror(m.Settings)
	patterns, err := settings.CompilePatterns(topics)
	if err != nil {
		return nil, err
	}
	var partitions []verify.Partition
	progress := s.gather(ctx, name)
	for t := range img.MirrorTopics(name) {
		// The logs of a queue differ in settled messages.
		if (topics != "" && !patterns.Match(t.Name)) || t.HasLedger() {
			continue
		}
		switch t.Mirror.Phase {
		case meta.MirrorOpening:
			return nil, fmt.Errorf("topic %s is being promoted; try again when all its partitions are writable", t.Name)
		case meta.MirrorPromoted: // Partitions that were added after the promotion have no end.
			for p, end := range t.Mirror.Ends {
				partitions = append(partitions, verify.Partition{Topic: t.Name, Partition: int32(p), PromotedAt: &end})
			}
		default:
			follows := metaclient.FollowsSourceRetention(img, t)
			for p := range t.Partitions {
				at := progress.of(t, int32(p))
				partitions = append(partitions, verify.Partition{
					Topic: t.Name, Partition: int32(p), FollowsStart: follows, Stopped: at.IsStopped(),
				})
			}
		}
	}
	if len(partitions) == 0 {
		return nil, &meta.Error{
			Code: kerr.ResourceNotFound.Code,
			Message: fmt.Sprintf("mirror %s has no topic to compare, and queues are skipped; "+
				"`balsa mirror status %[1]s` lists its topics",
				name),
		}
	}
	fresh := statusRequest{Name: name, Fresh: true}
	status, err := methodStatus.CallController(ctx, peers{s.node}, electionWait, fresh, nil)
	if err != nil {
		return nil, err
	}
	leftOut := slices.DeleteFunc(status.LeftOut, func(n api.MirrorNotice) bool {
		return topics != "" && !((n.IsTopic() || n.Kind == api.NoticeRecords) && patterns.Match(n.Name))
	})
	src, err := s.connect(ctx, name, m.Settings, m.SourceClusterID)
	if err != nil {
		return nil, err
	}
	for i, p := range partitions {
		partitions[i].SourceTopic = src.names.sourceTopic(p.Topic)
	}
	state := api.Verification{Broker: s.node.Self(), LeftOut: leftOut, LeftOutKnown: status.LeftOutKnown}
	return verify.New(src.Client, local, partitions, state), nil
}
