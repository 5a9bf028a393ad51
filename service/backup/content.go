package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/balsa-broker/balsa/segment/remote"
	"github.com/balsa-broker/balsa/segment/tiered"
)

// This file downloads objects to check their content, and records corruption and repairs. The argument cluster is the
// one whose backup needs the object.

// verifyObject downloads and verifies what a backup needs of an object. Its error names the object.
func (s *Service) verifyObject(ctx context.Context, cluster, name string, use *objectUse) error {
	if use.tiered == nil {
		_, err := s.readExtentsFrom(ctx, s.throttled, cluster, name, use.extents)
		return err
	}
	err := withRetries(ctx, func() error { return tiered.Verify(ctx, s.throttled, use.tiered) })
	if err == nil {
		return s.recordContent(ctx, cluster, name, use.extents, nil)
	}
	if !strings.Contains(err.Error(), name) {
		err = fmt.Errorf("%s: %w", name, err)
	}
	// An object that is missing or too short needs no record, because a listing shows that.
	if isLoss(err) && !isAbsence(s.store.Get(ctx, name, use.tiered.Size-1, make([]byte, 1))) {
		return cmp.Or(s.recordContent(ctx, cluster, name, use.extents, use.extents), err)
	}
	return err
}

// readExtents downloads an object up to the end of the last of some extents, and verifies its header and those extents.
func (s *Service) readExtents(ctx context.Context, cluster, name string, extents []*extent) ([]byte, error) {
	return s.readExtentsFrom(ctx, s.store, cluster, name, extents)
}

func (s *Service) readExtentsFrom(
	ctx context.Context, store remote.Store, cluster, name string, extents []*extent,
) ([]byte, error) {
	size := int64(len(objectHeader))
	for _, x := range extents {
		size = max(size, x.end())
	}
	object := make([]byte, size)
	if err := withRetries(ctx, func() error { return store.Get(ctx, name, 0, object) }); err != nil {
		if errors.Is(err, remote.ErrUnreadable) {
			err = cmp.Or(s.recordContent(ctx, cluster, name, extents, extents), err)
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
	if err := cmp.Or(s.recordContent(ctx, cluster, name, extents, bad), damage); err != nil {
		return nil, err
	}
	return object, nil
}
