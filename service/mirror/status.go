package mirror

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/humanize"
)

const (
	// rateWindow is the period over which the rate of a copy is averaged.
	rateWindow = 30 * time.Second
	// summaryNotices limits the notices of each mirror in a list.
	summaryNotices = 5
)

type statusRequest struct {
	Name       string `json:"mirror"`
	Partitions bool   `json:"partitions"`
	Fresh      bool   `json:"fresh,omitempty"` // wait for a new round
}

var (
	methodList   = method[struct{}, []api.Mirror]("list")
	methodStatus = method[statusRequest, *api.Mirror]("status")
)

// List returns a summary of each mirror as of its last round.
func (s *Service) List(ctx context.Context) ([]api.Mirror, error) {
	img := s.node.Image()
	if s.node.Controller() < 0 && len(img.MirrorNames()) == 0 {
		return []api.Mirror{}, nil // the status of a cluster without mirrors need not wait for an election
	}
	return methodList.CallController(ctx, peers{s.node}, electionWait, struct{}{}, nil)
}

// Status returns the status of a mirror with its topics and groups, and optionally with all its partitions.
func (s *Service) Status(ctx context.Context, name string, partitions bool) (*api.Mirror, error) {
	req := statusRequest{Name: name, Partitions: partitions}
	return methodStatus.CallController(ctx, peers{s.node}, electionWait, req, nil)
}

// Local returns the mirrors with their topics as of their last rounds, if this broker is the controller's leader.
// Otherwise it returns nil. It does not block.
func (s *Service) Local() (list []api.Mirror) {
	img := s.node.Image()
	for _, name := range img.MirrorNames() {
		if w := s.worker(name); w != nil && w.mirror(img) != nil {
			v := w.snapshot()
			list = append(list, *v.describe(img, img.Mirror(name), false))
		}
	}
	return list
}

func (s *Service) list(context.Context, struct{}) ([]api.Mirror, error) {
	img, list := s.node.Image(), []api.Mirror{}
	for _, name := range img.MirrorNames() {
		v := s.viewOf(img, name)
		status := v.describe(img, img.Mirror(name), false)
		status.Topics, status.LeftOut = nil, status.LeftOut[:min(len(status.LeftOut), summaryNotices)]
		list = append(list, *status)
	}
	return list, nil
}

func (s *Service) viewOf(img *meta.Image, name string) view {
	if w := s.worker(name); w != nil && w.mirror(img) != nil {
		return w.snapshot()
	}
	return view{}
}

func (s *Service) status(ctx context.Context, req statusRequest) (*api.Mirror, error) {
	if req.Fresh {
		s.refresh(ctx, req.Name)
	}
	// The view is taken first, so that the stored list is not older than the time of completeness.
	v := s.viewOf(s.node.Image(), req.Name)
	img := s.node.Image()
	m, err := img.FindMirror(req.Name)
	if err != nil {
		return nil, err
	}
	v.progress = s.gather(ctx, m.Name)
	status := v.describe(img, m, req.Partitions)
	status.Groups = v.groupStatus(m)
	return status, nil
}

// describe returns the status of a mirror without its groups.
func (v *view) describe(img *meta.Image, m *meta.Mirror, allPartitions bool) *api.Mirror {
	out := &api.Mirror{
		Name: m.Name, State: api.MirrorCopying, SourceClusterID: m.SourceClusterID, Settings: m.Settings,
		Source:  cmp.Or(m.Settings[config.MirrorBootstrap], strings.Join(v.addresses, ",")),
		Created: timeOf(m.CreatedAt), CompleteUpTo: timeOf(m.CompleteAt), Reversing: m.Reverse != "",
		Definitions: countOwned(m), LeftMillis: -1, LeftOut: v.gaps(img, m), LeftOutKnown: m.Gaps.Known,
		Cancelled: v.cancelled,
	}
	for _, n := range out.LeftOut {
		if n.IsMissing() {
			out.Missing++
		}
	}
	if v.completeAt.After(out.CompleteUpTo) && m.CompleteAt != 0 && m.Phase.Copies() {
		out.CompleteUpTo = timeOf(v.completeAt.UnixMilli())
	}
	if v.latest != nil {
		out.Observed, out.GroupCount = timeOf(v.latest.began.UnixMilli()), len(v.latest.groups)
	}
	if v.err != nil {
		out.Error = v.err.Error()
	}
	phases := map[meta.MirrorPhase][]string{}
	for t := range img.MirrorTopics(m.Name) {
		topic := v.describeTopic(img, m, t, allPartitions)
		add(&out.MirrorCounts, topic.MirrorCounts)
		out.Topics = append(out.Topics, topic)
		phases[t.Mirror.Phase] = append(phases[t.Mirror.Phase], t.Name)
		if until := topic.PromotedAt.Add(watchPeriod); t.Mirror.PromotedAt != 0 && until.After(out.WatchedUntil) {
			out.WatchedUntil = until
		}
	}
	out.TopicCount = len(out.Topics)
	if m.Phase.Copies() || out.Reversing {
		out.Waiting = slices.Clone(v.waiting)
	}
	if names := phases[meta.MirrorOpening]; len(names) > 0 {
		out.Waiting = append(out.Waiting, "Not all partitions have opened yet in "+someNames("topic", names)+".")
	}
	switch {
	case phases[meta.MirrorClosed] != nil || isFenced(m):
		out.State = api.MirrorClosed
	case m.Phase == meta.MirrorPromoted && phases[meta.MirrorOpening] == nil:
		out.State = api.MirrorPromoted
	case m.Paused && m.Phase.Copies():
		out.State = api.MirrorPaused
	case m.Phase != meta.MirrorCopying || phases[meta.MirrorPromoting] != nil || phases[meta.MirrorOpening] != nil:
		out.State = api.MirrorPromoting
	}
	out.Rate, out.LeftMillis = v.forecast(out)
	return out
}

func timeOf(unixMillis int64) time.Time {
	if unixMillis == 0 {
		return time.Time{}
	}
	return time.UnixMilli(unixMillis).UTC()
}

func add(sum *api.MirrorCounts, c api.MirrorCounts) {
	sum.Partitions += c.Partitions
	sum.FirstCopy += c.FirstCopy
	sum.Stopped += c.Stopped
	sum.Promoted += c.Promoted
	sum.Unheard += c.Unheard
	sum.Unmeasured += c.Unmeasured
	sum.Stray += c.Stray
	sum.Lag += c.Lag
	sum.Total += c.Total
}

func (v *view) describeTopic(img *meta.Image, m *meta.Mirror, t *meta.Topic, allPartitions bool) api.MirrorTopic {
	link := t.Mirror
	out := api.MirrorTopic{
		Name: t.Name, State: stateOf(m, link), Reason: link.Stopped, PromotedAt: timeOf(link.PromotedAt),
		FailedOver: link.FailedOver, NotReversed: !t.Mirrored() && !link.Reversed,
	}
	var read *copyRead
	if v.latest != nil {
		read = v.latest.copies[t.ID]
	}
	for id := range int32(len(t.Partitions)) {
		at := v.progress.of(t, id)
		p := describePartition(t, id, stateOf(m, link), at, read)
		p.Stray = read.stray(img, t, id)
		count := func(n *int, counts bool) {
			if counts {
				*n++
			}
		}
		out.Partitions++
		count(&out.FirstCopy, p.FirstCopy)
		count(&out.Stopped, p.State == api.MirrorStopped)
		count(&out.Promoted, p.State == api.MirrorPromoted)
		count(&out.Unheard, at == nil && link.Phase != meta.MirrorPromoted)
		count(&out.Unmeasured, p.Unmeasured())
		count(&out.Stray, p.Stray != nil)
		if t.Mirrored() && p.SourceEnd >= 0 {
			out.Lag += p.Lag
			out.Total += max(p.SourceEnd-max(p.SourceStart, 0), 0)
		}
		if p.State == api.MirrorStopped {
			out.State, out.Reason = api.MirrorStopped, cmp.Or(out.Reason, p.Reason)
		}
		if allPartitions || p.Reason != "" || p.Error != "" || p.Lost != nil || p.MissedTombstones || p.Stray != nil {
			out.Details = append(out.Details, p)
		}
	}
	return out
}

func stateOf(m *meta.Mirror, link *meta.TopicMirror) string {
	switch {
	case link.Phase == meta.MirrorPromoted:
		return api.MirrorPromoted
	case link.Phase == meta.MirrorClosed:
		return api.MirrorClosed
	case link.Phase == meta.MirrorOpening, link.Phase == meta.MirrorPromoting && !m.Paused:
		return api.MirrorPromoting
	case m.Paused:
		return api.MirrorPaused
	}
	return api.MirrorCopying
}

// describePartition combines what the partition's leader and the source have reported. Both at and read may be nil.
func describePartition(t *meta.Topic, id int32, state string, at *progress, read *copyRead) api.MirrorPartition {
	p := api.MirrorPartition{
		Partition: id, State: state, Start: -1, End: -1, SourceStart: -1, SourceEnd: -1, PromotedOffset: -1,
		FirstCopy: t.Mirrored() && id >= t.Mirror.Synced,
	}
	if read != nil && int(id) < len(read.ends) {
		p.SourceEnd = read.ends[id]
	}
	if at != nil {
		p.Start, p.End, p.SourceStart = at.Start, at.End, at.Start // the log start follows the source's
		p.Lost, p.MissedTombstones = at.Lost, at.MissedTombstones
	}
	if read != nil && int(id) < len(read.starts) {
		p.SourceStart = read.starts[id]
	}
	if t.Mirror.Phase == meta.MirrorPromoted && int(id) < len(t.Mirror.Ends) {
		p.PromotedOffset = t.Mirror.Ends[id]
	}
	if !t.Mirrored() {
		return p
	}
	p.Reason = t.Mirror.Stopped
	if at != nil {
		p.Reason, p.Error, p.SourceEnd = cmp.Or(p.Reason, at.Stopped), at.Error, max(p.SourceEnd, at.SourceEnd)
	}
	if at != nil && at.Stranded > 0 {
		p.Reason += fmt.Sprintf(" (%s only here)", humanize.Plural(at.Stranded, "message"))
	}
	if p.Reason != "" {
		p.State = api.MirrorStopped
	}
	// A partition without a leader has an unknown lag, unless it has not left its first copy.
	if p.SourceEnd >= 0 && (at != nil || p.FirstCopy) {
		p.Lag = max(p.SourceEnd-max(p.End, p.SourceStart, 0), 0)
	}
	return p
}

// sample is the state of a mirror after a round. Samples are comparable if they cover the same number of partitions.
type sample struct {
	at         time.Time
	partitions int
	ends, lag  int64 // sums over the partitions
}

// sample records the state after a round.
func (w *worker) sample() {
	img, v := w.node.Image(), w.snapshot()
	if v.latest == nil {
		return
	}
	now := sample{at: time.Now()}
	for id, read := range v.latest.copies {
		t := img.TopicByID(id)
		if t == nil || !t.Mirrored() {
			continue
		}
		for id := range int32(len(t.Partitions)) {
			if at := v.progress.of(t, id); at != nil {
				p := describePartition(t, id, "", at, read)
				now.partitions++
				now.ends += max(p.End, p.SourceStart)
				now.lag += p.Lag
			}
		}
	}
	samples := slices.DeleteFunc(slices.Clone(v.samples), func(s sample) bool { return s.partitions != now.partitions })
	for len(samples) > 1 && now.at.Sub(samples[1].at) >= rateWindow {
		samples = samples[1:]
	}
	w.publish(func(v *view) { v.samples = append(samples, now) })
}

// forecast returns the recent rate in offsets per second, and the milliseconds until the lag is 0, or -1.
func (v *view) forecast(m *api.Mirror) (rate float64, leftMillis int64) {
	leftMillis = -1
	if m.Lag == 0 && m.Unheard == 0 && m.LagKnown() {
		leftMillis = 0
	}
	if len(v.samples) < 2 {
		return 0, leftMillis
	}
	first, last := v.samples[0], v.samples[len(v.samples)-1]
	seconds := last.at.Sub(first.at).Seconds()
	if seconds <= 0 {
		return 0, leftMillis
	}
	if gained := first.lag - last.lag; gained > 0 && m.Lag > 0 {
		leftMillis = int64(min(float64(m.Lag)/float64(gained)*seconds*1000, 1<<53))
	}
	return float64(max(last.ends-first.ends, 0)) / seconds, leftMillis
}
