package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/partition"
	"github.com/balsa-broker/balsa/segment"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// This file finds the missing and damaged parts of a backup, for a restore that may give them up. All voters must write
// the same log, so the controller decides what is skipped, and records it before any download begins.

const parallelSearches = 8

// hole is a lost part of a partition. It is stored as JSON in the runtime parameter that holeKey names.
type hole struct {
	Topic     meta.TopicID `json:"topic"` // in the backup
	Partition int32        `json:"partition"`
	// The parts with first indexes in [First, Last] are lost; see entry.parts.
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
	// Filler is set instead for tiered objects. It is a list of one object without records, which replaces them.
	Filler []byte `json:"filler,omitempty"`
	// End is set if the end of the log is lost. It is the offset at which new records continue.
	End *int64 `json:"end,omitempty"`

	text string // describes the loss
}

func holeKey(restore string, n int) meta.ParameterKey {
	return restoreKey(restore + "/holes/" + strconv.Itoa(n))
}

func readHole(img *meta.Image, n int) (h hole, _ meta.PartitionKey, err error) {
	err = json.Unmarshal([]byte(img.Parameters.Get(holeKey(img.Restore.ID, n))), &h)
	return h, meta.PartitionKey{Topic: h.Topic, Partition: h.Partition}, err
}

// parts returns the pieces, preceded by the checkpoint as a piece with the index 0.
func (e *entry) parts() []piece {
	if e.Base == 0 {
		return e.Pieces
	}
	return append([]piece{{extent: e.Checkpoint}}, e.Pieces...)
}

// findHoles records the holes of the running restore, and thereby lets its downloads begin.
func (rs *restorer) findHoles(ctx context.Context, img *meta.Image) error {
	r := img.Restore
	b, err := rs.openRestored(ctx, img)
	if err != nil {
		return err
	}
	lost, err := rs.damage.findLost(ctx, b)
	if err != nil {
		return err
	}
	var mu sync.Mutex // guards the two variables below
	holes := map[meta.PartitionKey][]hole{}
	progress := api.BackupProgress{Step: stepChecking, Partitions: len(b.table)}
	checks, checkCtx := errgroup.WithContext(ctx)
	checks.SetLimit(parallelSearches)
	for p := range restoredPartitions(img) {
		checks.Go(func() error {
			inTier, tierErr := rs.holesInTier(checkCtx, r, p.key, b.table[p.from].Tiered, lost)
			inLog, err := rs.holesInLog(checkCtx, r, b.table[p.from])
			mu.Lock()
			defer mu.Unlock()
			holes[p.from] = append(inTier, inLog...)
			progress.PartitionsDone++
			rs.watch.set(r.ID, progress, false, nil)
			return cmp.Or(tierErr, err)
		})
	}
	if err := checks.Wait(); err != nil {
		return err
	}
	return rs.recordHoles(ctx, r, b.image, holes)
}

func (rs *restorer) recordHoles(
	ctx context.Context, r *meta.Restore, backup *meta.Image, holes map[meta.PartitionKey][]hole,
) error {
	img, err := rs.env.node.Metadata.LatestImage(ctx)
	if err != nil {
		return err
	}
	state := recordOf(img, r.ID)
	if !state.FindingHoles || !rs.env.node.Metadata.IsController() {
		return errNotController
	}
	var changes []meta.Parameter
	var lost []api.BackupProblem
	for _, key := range slices.SortedFunc(maps.Keys(holes), compareKeys) {
		for _, h := range holes[key] {
			h.Topic, h.Partition = key.Topic, key.Partition
			changes = append(changes, jsonParameter(holeKey(r.ID, len(changes)), h))
			name := cmp.Or(r.Topic, backup.TopicByID(key.Topic).Name)
			lost = append(lost, api.BackupProblem{Topic: name, Partition: key.Partition, Problem: h.text})
		}
	}
	rs.logLosses(lost)
	state.FindingHoles, state.Holes = false, len(changes)
	return rs.env.changeParameters(ctx, append(changes, state.with(r.ID, lost...))...)
}

// holesInLog reads the checkpoint and the pieces of a partition, and returns a hole for each run of lost ones.
func (rs *restorer) holesInLog(ctx context.Context, r *meta.Restore, e *entry) (holes []hole, _ error) {
	var next int64 // the offset after the intact records so far
	if n := len(e.Tiered); n > 0 {
		next = e.Tiered[n-1].To
	}
	var open *hole
	for _, p := range e.parts() {
		content, err := rs.readOrConfirmLoss(ctx, r, p.extent)
		if isLoss(err) {
			open = cmp.Or(open, &hole{First: p.First, text: err.Error()})
			open.Last = p.First
			continue
		}
		if err != nil {
			return nil, err
		}
		from, to, err := offsetsIn(content, p.First)
		if err != nil {
			return nil, err
		}
		if open != nil {
			what := fmt.Sprintf("offsets %d to %d", next, from-1)
			if from <= next || open.Last == 0 {
				what = "no records, but the state of transactions and deliveries"
			}
			open.text = what + ": " + open.text
			holes, open = append(holes, *open), nil
		}
		next = max(next, to)
	}
	if open != nil {
		open.text = fmt.Sprintf("offsets from %d on, which new records use again: %s", next, open.text)
		open.End = &next
		holes = append(holes, *open)
	}
	return holes, nil
}

// offsetsIn returns the offsets [from, to) of a part; see entry.parts.
func offsetsIn(content []byte, first uint64) (from, to int64, err error) {
	if first == 0 {
		to, _, err = partition.ReadCheckpoint(content)
		return to, to, err
	}
	from = math.MaxInt64
	err = segment.ParseFrames(first, content, func(e segment.Entry, _ []byte) error {
		from, to = min(from, e.BaseOffset), e.NextOffset
		return nil
	})
	return from, to, err
}

// holesInTier stores a filler for each run of lost objects, so that readers continue after it.
func (rs *restorer) holesInTier(
	ctx context.Context, r *meta.Restore, key meta.PartitionKey, list []tiered.Object, lost map[string]error,
) (holes []hole, _ error) {
	origin := tiered.Origin{Cluster: rs.env.node.ClusterID(), Topic: key.Topic, Partition: key.Partition}
	for i := 0; i < len(list); i++ {
		from, cause := list[i].From, lost[list[i].Key()]
		if cause == nil {
			continue
		}
		// The list may have been made while a directory was not mounted.
		if err := tiered.Verify(ctx, rs.env.throttled, &list[i]); !isLoss(err) {
			return nil, cmp.Or(err, fmt.Errorf("%s exists, but the store has not listed it", list[i].Key()))
		}
		if err := rs.checkRestoreSource(ctx, r); err != nil {
			return nil, err
		}
		for i+1 < len(list) && lost[list[i+1].Key()] != nil {
			i++
		}
		filler, err := tiered.Prepare(ctx, noRecords{}, origin, from, list[i].To, list[i].RetentionTime())
		if err == nil {
			err = rs.env.store.Put(ctx, filler.Object.Key(), filler.Body())
		}
		if err != nil {
			return nil, err
		}
		holes = append(holes, hole{
			Filler: tiered.AppendList(nil, []tiered.Object{filler.Object}),
			text:   fmt.Sprintf("offsets %d to %d: %v", from, list[i].To-1, cause),
		})
	}
	return holes, nil
}

// noRecords is an empty tiered.Source.
type noRecords struct{}

func (noRecords) ReadBatches(buf []byte, _, end int64, _ int) ([]byte, int64, error) {
	return buf, end, nil
}
func (noRecords) Aborted(_, _ int64) ([]tiered.Txn, error) { return nil, nil }

// skipHoles removes the recorded holes of the running restore from its table, and returns what each partition lacks.
func skipHoles(img *meta.Image, t table) (map[meta.PartitionKey]*partition.Loss, error) {
	losses := map[meta.PartitionKey]*partition.Loss{}
	for n := range recordOf(img, img.Restore.ID).Holes {
		h, key, err := readHole(img, n)
		e := t[key]
		if err != nil || e == nil {
			return nil, fmt.Errorf("the restore's record of hole %d is invalid", n)
		}
		loss := cmp.Or(losses[key], &partition.Loss{Tiered: e.Tiered})
		losses[key] = loss
		if h.Filler == nil {
			lost := func(p piece) bool { return h.First <= p.First && p.First <= h.Last }
			e.Pieces = slices.DeleteFunc(e.Pieces, lost)
			loss.Checkpoint = loss.Checkpoint || h.First == 0
			continue
		}
		fillers, err := tiered.ParseList(h.Filler)
		if err != nil {
			return nil, err
		}
		for _, o := range fillers {
			from, to := tiered.Search(loss.Tiered, o.From), tiered.Search(loss.Tiered, o.To)
			loss.Tiered = slices.Replace(loss.Tiered, from, to, o)
		}
	}
	return losses, nil
}
