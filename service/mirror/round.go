package mirror

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/metaclient"
	"github.com/balsa-broker/balsa/config"
)

const (
	// storeCompleteness is how often the time of completeness is written to the metadata.
	storeCompleteness = time.Minute
	// delayedAfter is the age from which the status says what a round is waiting for.
	delayedAfter = 30 * time.Second
)

// round is one reading of the source. It is finished once this cluster has all records that the source had at that
// time, and the groups' offsets are committed. A round is immutable after worker.read has returned it.
type round struct {
	began  time.Time
	read   time.Time // when the reading ended
	config *config.Mirror
	whole  bool // everything was read, so the round can be finished
	// promotesAll is set if the whole mirror was being promoted when the round began.
	promotesAll bool
	homes       homes
	source      map[string]*sourceTopic
	copies      map[meta.TopicID]*copyRead // the linked topics whose source topic was found
	groups      map[string]*sourceGroup
	closing     []string // for a reversal: why the source's partitions are not closed yet
	closed      bool     // for a reversal: the source has confirmed that they are closed
	unfenced    string   // after a failover: why the source still accepts writes
	balsa       bool     // the source is a Balsa cluster
	watches     bool     // the mirror was promoted when the round began
	exposes     bool     // this cluster's security is weaker than the source's, without the operator's consent

	// ledgers has the state of the source's queues by their IDs there. It is nil if the source has none to offer.
	ledgers map[meta.TopicID][]*api.MirrorLedger
	unasked map[string]bool       // the queues that were no copies when the ledgers were read
	deleted map[meta.TopicID]bool // the copies of queues that the source has deleted

	acls          aclSet          // the source's, if they are copied
	sourceMirrors map[string]bool // the source's mirrors, as far as the settings that were read name them

	leftOut        []api.MirrorNotice
	groupTopics    map[string][]string // the sorted topics of each group, as far as they are known
	lacksGroups    bool                // the source has not listed all groups
	comparedGroups bool                // all local groups were compared with the source's
	postponed      map[string]bool     // the topics in their first copy that cannot be read at the moment
	// outages says since when the source cannot serve something, by api.MirrorNotice.ID. earlierOutages is that map of
	// the previous round.
	outages, earlierOutages map[string]time.Time
}

// newRound begins a round. The argument previous may be nil.
func newRound(settings *config.Mirror, previous *round) *round {
	r := &round{
		began: time.Now(), config: settings, copies: map[meta.TopicID]*copyRead{}, groupTopics: map[string][]string{},
		postponed: map[string]bool{}, outages: map[string]time.Time{}, sourceMirrors: map[string]bool{},
		homes: homes{echoes: map[string]bool{}}, deleted: map[meta.TopicID]bool{},
	}
	if previous != nil {
		r.earlierOutages = previous.outages
	}
	return r
}

// copyRead is what a round has read about the source of one linked topic.
type copyRead struct {
	promoting    bool      // the topic was being promoted when its settings were read
	starts, ends []int64   // by partition; -1 if unknown
	before       []int64   // the ends in the previous round, or nil
	still        time.Time // since when the ends have not changed
}

// leaveOut adds an entry to the list of what the mirror lacks; severityOf says what follows from it. The list is stored
// whenever it changes, so the reason should be the same in every round.
func (r *round) leaveOut(kind, name, reason string) {
	r.leftOut = append(r.leftOut, api.MirrorNotice{Kind: kind, Name: name, Reason: reason})
}

// lacksTopics reports whether the round has left out a topic without the operator's consent.
func (r *round) lacksTopics() bool {
	return slices.ContainsFunc(r.leftOut, func(n api.MirrorNotice) bool {
		return n.Kind == api.NoticeTopic && severityOf(n, r.config, false) == api.SeverityMissing
	})
}

// isComplete reports whether the round may advance the time of completeness when it is finished.
func (r *round) isComplete() bool {
	return !r.lacksTopics() && (!r.lacksGroups || r.config.Accepts(api.NoticeGroup))
}

// read does the part of a round that needs the source. It returns nil if the source cannot be reached. If only a part
// fails, it returns both the round, which serves the status, and an error.
func (w *worker) read(ctx context.Context, m *meta.Mirror, settings *config.Mirror) (*round, error) {
	r := newRound(settings, w.snapshot().latest)
	r.promotesAll, r.watches = m.Phase == meta.MirrorPromoting, !m.Phase.Copies()
	if err := renamingOf(settings).check(w.node.Image()); err != nil && m.Phase.Copies() {
		return nil, err // the virtual host was deleted, and no rule may be left for a later one
	}
	err := w.connect(ctx, m)
	if err != nil {
		return nil, err
	}
	if err := w.readLedgers(ctx, r, m); err != nil {
		return nil, w.source.explain(err)
	}
	if r.source, err = w.source.topics(ctx); err != nil {
		return nil, w.source.explain(err)
	}
	r.balsa = w.source.balsa
	changes, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	r.unfenced = w.fenceSource(changes, m)
	var errs []error
	if m.Phase.Copies() {
		errs = append(errs, w.copyMetadata(changes, r, m), w.compareQueues(changes, r), w.findHiddenTopics(ctx, r, m))
	}
	errs = append(errs, w.followTopics(changes, r))
	if errors.Is(errors.Join(errs...), errAltered) {
		return nil, errAltered
	}
	errs = append(errs, w.undoAbandonedReversal(changes, r))
	if m.Reverse != "" {
		errs = append(errs, w.continueReversal(changes, r))
	}
	// The order is rule M7: whatever a group had consumed or produced when it committed lies below the ends.
	errs = append(errs, w.readGroups(ctx, r))
	errs = append(errs, w.readEnds(ctx, r), w.findMessages(ctx, r, m))
	if r.watches {
		errs = append(errs, w.findNewTopics(ctx, r, m))
	}
	err = cmp.Or(errs...)
	r.whole, r.read = err == nil, time.Now()
	w.publish(func(v *view) { v.latest = r })
	unrecorded := w.recordGaps(ctx, nil)
	if err != nil {
		return r, w.source.explain(err)
	}
	if unrecorded != nil { // nothing may be decided on an outdated list
		return nil, unrecorded
	}
	return r, nil
}

// readEnds reads the offsets of the source's partitions.
func (w *worker) readEnds(ctx context.Context, r *round) error {
	img := w.node.Image()
	var all, copying []*sourceTopic
	for id := range r.copies {
		t := img.TopicByID(id)
		if t == nil {
			delete(r.copies, id)
			continue
		}
		all = append(all, r.source[t.Name])
		if t.Mirrored() {
			copying = append(copying, r.source[t.Name])
		}
	}
	here := w.s.gather(ctx, w.name) // first, because a copy follows the source's log start at once
	starts, unstarted := w.source.offsets(ctx, copying, logStart)
	ends, err := w.source.offsets(ctx, all, logEnd)
	err = cmp.Or(err, unstarted)
	now, needed := time.Now(), false
	for id, c := range r.copies {
		t, memory := img.TopicByID(id), w.topics[id]
		c.starts, c.ends, c.before = starts[t.Name], ends[t.Name], memory.ends
		var cause error
		if p := max(slices.Index(c.starts, -1), slices.Index(c.ends, -1)); p >= 0 {
			cause = fmt.Errorf("the source does not report the end of partition %d", p)
		} else if w.followsLedger(t) && !r.watches {
			cause = r.checkLedger(t)
		}
		if cause != nil {
			c.still = now
			if t.Mirrored() && (errors.Is(err, errWrongCluster) || r.skipTopic(t, w.name, cause) != nil) {
				needed, err = true, cmp.Or(err, cause)
			}
			continue
		}
		if !slices.Equal(c.ends, memory.ends) {
			memory.ends, memory.still = c.ends, now
		}
		c.still = memory.still
		if !t.HasLedger() { // each cluster deletes the settled messages of a queue by itself
			r.compareStarts(t, c.starts, here)
		}
	}
	if !needed { // a topic that is only watched does not hold up the round
		return nil
	}
	return fmt.Errorf("reading the ends of the source's partitions: %w", err)
}

// compareStarts lists a copy that does not start where its source does, and will not by itself (rule M17).
func (r *round) compareStarts(t *meta.Topic, starts []int64, here progressMap) {
	if _, later := here.compareStarts(t, starts); later {
		r.leaveOut(api.NoticeOlderRecords, t.Name, "this cluster has deleted records that the source still has. "+
			"If that was intended, delete them there with `balsa topic trim`. Otherwise raise the retention here, "+
			"and reset the topic")
	}
	for p, start := range starts {
		if at := here.of(t, int32(p)); at != nil && at.Start < min(start, at.End) && t.KeepsBelow(int32(p), start) {
			r.leaveOut(api.NoticeRecords, t.Name, "this cluster keeps older records that the source has deleted, and "+
				"serves them after a switch. If they were erased on purpose, reset the topic")
			return
		}
	}
}

// settle finishes the rounds whose records have arrived, and then decides about promotions. latest is the round that
// has just been read, or nil. It returns what the mirror is waiting for.
func (w *worker) settle(ctx context.Context, latest *round, progress progressMap) (waiting []string, err error) {
	for w.pending != nil {
		r := w.pending
		included, lacking := r.arrived(w.node.Image(), progress)
		if lacking != "" {
			if time.Since(r.began) > delayedAfter || latest.promotes() {
				waiting = append(waiting, "Group offsets are not copied until "+lacking+".")
			}
			break
		}
		if len(r.ledgers) > 0 && r.awaitsLaggards(r.laggards(w.node.Image(), w.name, progress)) {
			break
		}
		w.pending = nil // if it cannot be finished, a later round takes its place
		if err := w.finish(ctx, r, included, progress); err != nil {
			return nil, err
		}
		if latest != nil && latest != r && latest.whole {
			w.pending = latest
		}
	}
	if latest == nil {
		return waiting, nil
	}
	obstacles, err := w.decidePromotion(ctx, latest, progress, w.pending == nil && latest.whole)
	return append(obstacles, waiting...), err
}

// isObsolete reports whether a later round shows that the records of r may never arrive. Either it has left out a
// topic, or it has found a lower end. The source has then lost records after an unclean election, and the offsets of r
// may point past the records.
func (r *round) isObsolete(later *round) bool {
	for id, c := range r.copies {
		now := later.copies[id]
		if now == nil {
			return true
		}
		for p := range min(len(c.ends), len(now.ends)) {
			if now.ends[p] >= 0 && now.ends[p] < c.ends[p] {
				return true
			}
		}
	}
	return false
}

// arrived returns, for each topic, the number of partitions that take part in the round. If one of them lacks records
// of the round, lacking says so. Stopped partitions are not waited for.
func (r *round) arrived(img *meta.Image, progress progressMap) (included map[meta.TopicID]int32, lacking string) {
	included = map[meta.TopicID]int32{}
	for id, c := range r.copies {
		t := img.TopicByID(id)
		if t == nil || !t.Mirrored() || t.Mirror.Stopped != "" {
			continue
		}
		n := min(t.Mirror.Synced, int32(len(c.ends)))
		if c.leavesFirstCopy(t, progress) {
			n = int32(len(c.ends))
		}
		included[id] = n
		for p := range n {
			at := progress.of(t, p)
			why := lacks(at, t.Name, p, c.ends[p])
			// Other sources need not report their log start in a fetch.
			if why == "" && r.balsa && at.Stopped == "" && int(p) < len(c.starts) && at.Start < c.starts[p] &&
				!t.KeepsBelow(p, c.starts[p]) && metaclient.FollowsSourceRetention(img, t) {
				why = fmt.Sprintf("%s has deleted its records below offset %d", partitionName(t.Name, p), c.starts[p])
			}
			if why != "" && (lacking == "" || why < lacking) {
				lacking = why
			}
		}
	}
	return included, lacking
}

// leavesFirstCopy reports whether the partitions in their first copy are at most one round behind the source.
func (c *copyRead) leavesFirstCopy(t *meta.Topic, progress progressMap) bool {
	for p := t.Mirror.Synced; int(p) < len(c.ends); p++ {
		end := c.ends[p]
		if int(p) < len(c.before) {
			end = c.before[p]
		}
		if at := progress.of(t, p); at == nil || at.Stopped != "" || at.End < end {
			return false
		}
	}
	return true
}

// lacks says what a partition is missing of the records below end, or returns "". A transaction that began below end
// must have ended too: its offsets may already be visible in the source, and a failover would abort its records.
func lacks(at *progress, topic string, partition int32, end int64) string {
	switch {
	case at == nil:
		return fmt.Sprintf("the leader of %s in this cluster responds", partitionName(topic, partition))
	case at.Stopped != "":
		return ""
	case !at.Current:
		return fmt.Sprintf("%s can be fetched from the source", partitionName(topic, partition))
	case at.End < end:
		return fmt.Sprintf("%s is copied up to offset %d", partitionName(topic, partition), end)
	}
	for _, txn := range at.Open {
		if txn.FirstOffset < end {
			return fmt.Sprintf("the transaction of producer %d at offset %d of %s has ended",
				txn.ProducerID, txn.FirstOffset, partitionName(topic, partition))
		}
	}
	return ""
}

// finish commits the offsets and ledgers of a round whose records have arrived, and records that in the metadata.
func (w *worker) finish(ctx context.Context, r *round, included map[meta.TopicID]int32, progress progressMap) error {
	outcomes, err := w.commitGroups(ctx, r, included, progress)
	if err != nil {
		return err
	}
	w.publish(func(v *view) { v.groups, v.progress = outcomes, progress })

	// A queue leaves its first copy, and counts as complete, only with the ledger of this round.
	stale, err := w.copyLedgers(ctx, r, progress)
	if err != nil {
		return err
	}
	current := true
	for id := range stale {
		if t := w.node.Image().TopicByID(id); t == nil || t.Mirror.Synced > 0 {
			current = false
		}
		delete(included, id)
	}
	if err := w.recordGaps(ctx, included); err != nil { // before the time of completeness, which the list qualifies
		return err
	}
	// While all topics are in their first copy, nothing is complete. After the promotion, the time no longer advances.
	complete := false
	for _, n := range included {
		complete = complete || n > 0
	}
	skipped := map[meta.TopicID]bool{}
	for t := range w.node.Image().MirrorTopics(w.name) {
		if t.Mirrored() && (int(included[t.ID]) < len(t.Partitions) || progress.firstStop(t) != "") {
			skipped[t.ID] = true
		}
	}
	err = w.update(ctx, func(img *meta.Image, m *meta.Mirror, c *meta.UpdateMirror) error {
		complete = complete || (len(skipped) == 0 && m.Phase.Copies()) // there is nothing to copy
		complete = complete && current && r.isComplete()
		for id, n := range included {
			if t := img.TopicByID(id); t != nil && t.Mirrored() && n > t.Mirror.Synced {
				relink(c, t, func(link *meta.TopicMirror) { link.Synced = n })
			}
		}
		due := complete && r.began.Sub(time.UnixMilli(m.CompleteAt)) >= storeCompleteness
		if len(c.Links) == 0 && !due {
			return errUnchanged
		}
		if complete {
			c.State.CompleteAt = r.began.UnixMilli()
		}
		return nil
	})
	if err != nil {
		return err
	}
	w.publish(func(v *view) {
		v.skipped, v.stale = skipped, stale
		if complete {
			v.completeAt = r.began
		}
	})
	return nil
}
