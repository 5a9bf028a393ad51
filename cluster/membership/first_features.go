package membership

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/cluster/controller"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// commonFeatures returns the initial levels for these brokers, or nil if one of them predates feature levels.
func (f *Bootstrapper) commonFeatures(list []controller.Member, views map[int32]bootstrapView) map[string]int16 {
	brokers := []map[string]meta.FeatureRange{f.features}
	for _, m := range list {
		if m != f.member {
			brokers = append(brokers, views[m.Node].Features)
		}
	}
	levels, ok := meta.FirstLevels(brokers)
	if !ok {
		return nil
	}
	return levels
}

// firstFeatures tries to finalize the initial feature levels. The controller calls it while no levels are finalized.
func (f *Bootstrapper) firstFeatures(ctx context.Context, img *meta.Image) {
	var list []controller.Member
	for _, id := range slices.Sorted(maps.Keys(img.Brokers)) {
		if b := img.Brokers[id]; !b.Fenced || f.peers.Runs(id) {
			list = append(list, controller.Member{Node: id, Incarnation: b.Incarnation})
		}
	}
	levels := f.commonFeatures(list, f.fetchViews(ctx, list))
	if levels == nil {
		f.log.Debug("Features cannot be finalized until all running brokers are upgraded")
		return
	}

	// A broker that is down cannot report what it supports, and may return with the oldest supported release.
	if len(list) < len(img.Brokers) {
		levels[meta.FeatureBalsa] = min(levels[meta.FeatureBalsa], meta.OldestLevel)
	}
	if err := f.metadata.Propose(ctx, 2*time.Second, meta.FinalizeFeatures{Levels: levels}); err != nil {
		f.log.Debug("Finalizing features", "err", err)
		return
	}
	f.log.Info("Features finalized", "levels", levels)
}

// featuresEvery is the interval between calls of firstFeatures.
const featuresEvery = 2 * time.Second
