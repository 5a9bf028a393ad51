package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// This file downloads objects to check their content, and records corruption and repairs. The argument cluster is the
// one whose backup needs the object.

// verifyObject downloads and verifies what a backup needs of an object. Its error names the object.
func (dt *damageTracker) verifyObject(ctx context.Context, cluster, name string, use *objectUse) error {
	if use.tiered == nil {
		_, err := dt.readExtents(ctx, dt.env.throttled, cluster, name, use.extents)
		return err
	}
	err := withRetries(ctx, func() error { return tiered.Verify(ctx, dt.env.throttled, use.tiered) })
	if err == nil {
		return dt.recordContent(ctx, cluster, name, use.extents, nil)
	}
	if !strings.Contains(err.Error(), name) {
		err = fmt.Errorf("%s: %w", name, err)
	}
	// An object that is missing or too short needs no record, because a listing shows that.
	if isLoss(err) && !isAbsence(dt.env.store.Get(ctx, name, use.tiered.Size-1, make([]byte, 1))) {
		return cmp.Or(dt.recordContent(ctx, cluster, name, use.extents, use.extents), err)
	}
	return err
}

// readExtents downloads an object up to the end of the last of some extents, and verifies its header and those extents.
func (dt *damageTracker) readExtents(
	ctx context.Context, store remote.Store, cluster, name string, extents []*extent,
) ([]byte, error) {
	size := int64(len(objectHeader))
	for _, x := range extents {
		size = max(size, x.end())
	}
	object := make([]byte, size)
	if err := withRetries(ctx, func() error { return store.Get(ctx, name, 0, object) }); err != nil {
		if errors.Is(err, remote.ErrUnreadable) {
			err = cmp.Or(dt.recordContent(ctx, cluster, name, extents, extents), err)
		}
		return nil, err
	}
	var bad []*extent
	var damage error
	for _, x := range extents {
		if err := x.check(object[x.Offset:x.end()]); err != nil {
			bad, damage = append(bad, x), cmp.Or(damage, err)
		}
	}
	if string(object[:len(objectHeader)]) != objectHeader {
		bad, damage = extents, fmt.Errorf("%s: %w: wrong header", name, errDamaged)
	}
	return object, cmp.Or(dt.recordContent(ctx, cluster, name, extents, bad), damage)
}

// findLost returns the error of each object that is missing or too short. It also reads the objects that were found
// corrupt earlier, by this cluster or by the backup.
func (dt *damageTracker) findLost(ctx context.Context, b backupContents) (map[string]error, error) {
	found, err := remote.Sizes(ctx, dt.env.store, b.table.objects(true))
	if err != nil {
		return nil, err
	}
	known, mentioned, lost := dt.known(), map[string]bool{}, map[string]error{}
	for _, p := range b.manifest.Missing {
		for word := range strings.FieldsSeq(p.Reason) {
			mentioned[strings.TrimRight(word, ":,")] = true
		}
	}
	for name, use := range b.table.uses() {
		last := slices.MaxFunc(use.extents, func(a, b *extent) int { return cmp.Compare(a.end(), b.end()) })
		err := inventory(found).check(*last)
		if err == nil && (mentioned[name] || known.corrupt[name].affects(use.extents)) {
			err = dt.verifyObject(ctx, b.manifest.Cluster, name, use)
		}
		if isLoss(err) {
			lost[name] = err
		} else if err != nil {
			return nil, err
		}
	}
	return lost, nil
}
