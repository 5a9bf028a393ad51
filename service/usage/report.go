package usage

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/calls"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/cluster/wire"
	"github.com/balsa-broker/balsa/internal/retry"
	"github.com/balsa-broker/balsa/internal/work"
)

// This file copies the sheets between the brokers, and sums them up.

const (
	// archiveEvery bounds the traffic that is lost with a broker's disk, or in a power loss.
	archiveEvery = time.Minute
	copyTimeout  = 5 * time.Second
	// maxCopiedEntries bounds the response to one call, except for its first sheet.
	maxCopiedEntries = 10_000
	// minRefreshGap bounds the syncs that requests for reports cause.
	minRefreshGap = 500 * time.Millisecond
	// maxDailyRows bounds the memory of a report.
	maxDailyRows = 100_000
)

// ErrTooManyRows is the error of a report that must be narrowed.
var ErrTooManyRows = errors.New("the report is too large; select one virtual host, or a shorter period")

var (
	methodNow  = calls.Method[struct{}, map[string]api.UsageNow]{Kind: wire.KindUsage, Name: "now"}
	methodCopy = calls.Method[copyRequest, copyAnswer]{Kind: wire.KindUsage, Name: "copy"}
)

type copyRequest struct {
	Have map[string]uint64 `json:"have"` // see archive.list
	// Fresh makes the receiver report to the ledger and store its own sheet first.
	Fresh bool `json:"fresh,omitempty"`
}

type copyAnswer struct {
	Sheets []*sheet `json:"sheets,omitempty"`
	More   bool     `json:"more,omitempty"`
}

// serveNow returns nil until the ledger is ready.
func (s *Service) serveNow(context.Context, struct{}) (map[string]api.UsageNow, error) {
	return s.ledger.now(), nil
}

func (s *Service) serveCopy(ctx context.Context, r copyRequest) (a copyAnswer, _ error) {
	if r.Fresh {
		s.freshen(ctx)
	}

	entries := 0
	for id, version := range s.archive.list() {
		if version <= r.Have[id] {
			continue
		}
		if entries >= maxCopiedEntries {
			a.More = true
			break
		}
		one, err := s.archive.load(id)
		if err != nil {
			s.o.Logger.Warn("Reading a usage record", "err", err)
		}
		if one != nil {
			a.Sheets = append(a.Sheets, one)
			entries += len(one.VHosts) + 1
		}
	}
	return a, nil
}

func (s *Service) freshen(ctx context.Context) {
	if isActive(s.o.Node.Image()) {
		ctx, cancel := context.WithTimeout(ctx, reportTimeout)
		defer cancel()
		s.exchange.measuresAll.Store(true)
		s.exchange.await(ctx)
	}
	s.checkpoint()
}

// copyFrom stores the sheets that another broker has and this one lacks.
func (s *Service) copyFrom(ctx context.Context, broker int32, fresh bool) error {
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	for {
		a, err := methodCopy.Call(ctx, s.o.Node, broker, copyRequest{Have: s.archive.list(), Fresh: fresh})
		for _, one := range a.Sheets {
			err = cmp.Or(err, s.archive.store(one))
		}
		if err != nil || !a.More {
			return err
		}
		fresh = false
	}
}

func (s *Service) archiveLoop(ctx context.Context) {
	for s.awaitActive(ctx) && retry.Sleep(ctx, archiveEvery) == nil {
		s.checkpoint()
		for _, id := range s.o.Node.LiveBrokers() {
			if id == s.o.Node.Self() {
				continue
			}
			if err := s.copyFrom(ctx, id, false); err != nil {
				s.o.Logger.Debug("Copying usage records", "peer", id, "err", err)
			}
		}
		s.archive.trim()
	}
}

// refresher lets concurrent reports share one round of calls.
type refresher struct {
	turn    chan struct{} // a semaphore of one, which guards the fields below
	began   time.Time
	missing []int32
	now     map[string]api.UsageNow // nil if the controller did not answer
}

// refreshLocked collects what all brokers have counted until the given time.
func (s *Service) refreshLocked(ctx context.Context, asked time.Time) error {
	r, node, img := &s.refresh, s.o.Node, s.o.Node.Image()
	if r.began.After(asked) || img.Feature(meta.FeatureBalsa) < meta.TeamsLevel {
		return nil
	}
	if err := retry.Sleep(ctx, minRefreshGap-min(time.Since(r.began), minRefreshGap)); err != nil {
		return err
	}

	began, live := time.Now(), node.LiveBrokers()
	outcomes := work.CallAll(slices.Sorted(maps.Keys(img.Brokers)), func(id int32) (bool, error) {
		if id != node.Self() && !slices.Contains(live, id) {
			return false, nil
		}
		return true, s.copyFrom(ctx, id, true)
	})
	r.missing = nil
	for _, o := range outcomes {
		if o.Err != nil || !o.Result {
			r.missing = append(r.missing, o.Node)
		}
	}

	// Without the controller, the report still has its totals.
	r.now = nil
	if isActive(img) {
		short, cancel := context.WithTimeout(ctx, maxWarmUp+reportTimeout)
		defer cancel()
		notReady := func(all map[string]api.UsageNow) bool {
			work.Signal(s.exchange.asked) // A ledger becomes ready with a report.
			return all == nil
		}
		r.now, _ = methodNow.CallController(short, node, maxWarmUp, struct{}{}, notReady)
	}
	if ctx.Err() == nil {
		r.began = began
	}
	return ctx.Err()
}

// Report returns the use of the virtual hosts for which the function visible returns true.
func (s *Service) Report(ctx context.Context, q api.UsageQuery, visible func(vhost string) bool) (api.Usage, error) {
	asked := time.Now()
	select {
	case s.refresh.turn <- struct{}{}:
		defer func() { <-s.refresh.turn }()
	case <-ctx.Done():
		return api.Usage{}, ctx.Err()
	}
	if err := s.refreshLocked(ctx, asked); err != nil {
		return api.Usage{}, err
	}

	// Extend the period to whole days. Only the days that have records count as its beginning.
	day := func(t time.Time) string { return t.UTC().Format(time.DateOnly) }
	ids, today := slices.Sorted(maps.Keys(s.archive.list())), day(time.Now())
	u := api.Usage{FirstDay: day(q.Since), LastDay: today, MissingBrokers: s.refresh.missing}
	if !q.Until.IsZero() {
		u.LastDay = day(q.Until.Add(-time.Nanosecond))
	}
	if q.Since.IsZero() {
		u.FirstDay = u.LastDay
		if len(ids) > 0 {
			u.FirstDay = min(dayOf(ids[0]), u.LastDay)
		}
	}

	// Every virtual host that exists has a row. A deleted one has a row if it was used in the period.
	img, rows := s.o.Node.Image(), map[string]*api.VHostUsage{}
	rowOf := func(vhost string) *api.VHostUsage {
		row, known := rows[vhost]
		if !known && (q.VHost == "" || q.VHost == vhost) && visible(vhost) {
			row = s.newRow(img, vhost)
		}
		rows[vhost] = row
		return row
	}
	if isActive(img) {
		for _, vhost := range img.VHostNames() {
			rowOf(vhost)
		}
	}
	ids = slices.DeleteFunc(ids, func(id string) bool { return dayOf(id) < u.FirstDay || dayOf(id) > u.LastDay })
	if err := s.sumUp(ids, q.Daily, rowOf); err != nil {
		return api.Usage{}, err
	}

	u.VHosts = []api.VHostUsage{}
	for _, vhost := range slices.Sorted(maps.Keys(rows)) {
		row := rows[vhost]
		if row == nil {
			continue
		}
		if now := row.Now; now != nil && u.FirstDay <= today && today <= u.LastDay {
			row.Period = row.Period.Plus(api.UsageTotals{
				PeakStoredBytes: now.StoredBytes, PeakPartitions: now.Partitions, PeakConnections: now.Connections,
			})
		}
		u.VHosts = append(u.VHosts, *row)
	}
	return u, nil
}

// sumUp adds sheets, which are sorted by day, to their rows. The function rowOf may return nil.
func (s *Service) sumUp(ids []string, daily bool, rowOf func(vhost string) *api.VHostUsage) error {
	days := 0
	for _, id := range ids {
		one, err := s.archive.load(id)
		if err != nil {
			return err
		}
		if one == nil {
			continue
		}

		for vhost, totals := range one.VHosts {
			row := rowOf(vhost)
			if row == nil {
				continue
			}
			row.Period = row.Period.Plus(totals)
			if !daily {
				continue
			}
			if len(row.Days) == 0 || row.Days[len(row.Days)-1].Day != one.Day {
				row.Days = append(row.Days, api.UsageDay{Day: one.Day})
				days++
			}
			last := &row.Days[len(row.Days)-1]
			last.UsageTotals = last.Plus(totals)
		}
		if days > maxDailyRows {
			return ErrTooManyRows
		}
	}
	return nil
}

func (s *Service) newRow(img *meta.Image, vhost string) *api.VHostUsage {
	row := &api.VHostUsage{VHost: vhost, Deleted: !img.HasVHost(vhost), Limits: limitsByName(img, vhost)}
	if now, known := s.refresh.now[vhost]; known && !row.Deleted {
		row.Now = &now
	}
	return row
}

func limitsByName(img *meta.Image, vhost string) map[string]int64 {
	l := img.TeamLimits(vhost)
	all := map[string]int64{
		meta.MaxStorageLimit: l.Storage, meta.MaxPartitionsLimit: l.Partitions, meta.MaxConnectionsLimit: l.Connections,
		meta.MaxProducerRateLimit: l.ProducerRate, meta.MaxConsumerRateLimit: l.ConsumerRate,
	}
	maps.DeleteFunc(all, func(_ string, value int64) bool { return value == meta.NoLimit })
	for _, name := range meta.MetadataLimits() {
		if value, isSet := img.VHostLimit(vhost, name); isSet {
			all[name] = int64(value)
		}
	}
	return all
}
