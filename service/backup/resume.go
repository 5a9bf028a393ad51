package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"
)

// This file finds what a backup need not upload: the logs of earlier backups, and those of an unfinished one.

// minSaveInterval is the shortest time between two saves of a running backup's draft.
const minSaveInterval = 10 * time.Second

// logOnly returns a copy with only what an upload needs to continue the log.
func (e *entry) logOnly() *entry {
	c := *e
	c.Mark, c.Tiered, c.Pieces = 0, nil, slices.Clone(e.Pieces)
	return &c
}

// saveDraft saves c.drafted if it has changed.
func (c *creation) saveDraft(ctx context.Context) {
	c.mu.Lock()
	changed, drafted := c.draftChanged, maps.Clone(c.drafted)
	c.draftChanged = false
	c.mu.Unlock()
	if changed {
		c.drafts.save(ctx, c.after, drafted)
	}
}

// saveDraftsUntil saves the draft regularly. Each save stores the whole table, so the pauses grow with the time spent.
func (c *creation) saveDraftsUntil(ctx context.Context, done <-chan struct{}) {
	for began := time.Now(); ; {
		select {
		case <-done:
			return
		case <-time.After(max(minSaveInterval, time.Since(began)/50)):
			c.saveDraft(ctx)
		}
	}
}

// loadEarlier fills c.reusable from the newest backups and the draft. It leaves out every entry with a missing or
// damaged object, so that such a loss does not spread to later backups.
func (c *creation) loadEarlier(ctx context.Context) error {
	tables, err := c.readEarlier(ctx)
	if err != nil {
		return err
	}
	drafted, after, err := c.drafts.read(ctx)
	if err != nil {
		return err
	}
	if after == c.after {
		maps.Copy(c.drafted, drafted)
	}
	tables = append(tables, c.drafted)
	names := map[string]bool{}
	for _, t := range tables {
		maps.Copy(names, t.objects(false))
	}
	if c.sizes, err = inventoryOf(ctx, c.env.store, names); err != nil {
		return err
	}
	var loss error
	known := c.damage.known()
	for _, t := range tables {
		for key, e := range t {
			if err := e.checkExtents(c.sizes, known); err != nil {
				loss = err
			} else if e.Missing == "" {
				c.reusable[key] = e
			}
		}
	}
	if loss != nil {
		c.env.log.Error("Earlier backups have lost objects, so their partitions are uploaded again", "err", loss)
		c.damage.requestSurvey()
	}
	return nil
}

// readEarlier returns the tables of the newest complete backup and of the newest backup.
func (c *creation) readEarlier(ctx context.Context) (tables []table, err error) {
	last, complete, err := c.env.catalog.newestOwn(ctx)
	if err != nil || last == nil {
		return nil, err
	}
	c.after = last.ID
	known := c.damage.known()
	for _, m := range slices.Compact([]*manifest{complete, last}) {
		// With a full list of corrupt objects, any object of a damaged backup may be corrupt.
		if m == nil || m.err != nil || (known.full() && known.of(m) != nil) {
			continue
		}
		t, err := m.readTable(ctx, c.env.store)
		if isLoss(err) {
			c.env.log.Error("An earlier backup is damaged, and is not continued", "backup", m.ID, "err", err)
			c.damage.requestSurvey()
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("backup %s: %w", m.ID, err)
		}
		tables, c.before = append(tables, t), m
	}
	return tables, nil
}
