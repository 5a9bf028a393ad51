package tiered

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/balsa-broker/balsa/internal/work"
)

// MaxDamaged limits the damaged parts that a Reader remembers from reads. Callers of Confirm and Verify limit the rest.
const MaxDamaged = 64

// Damage describes offsets that cannot be read because their object is damaged or missing.
type Damage struct {
	Key      string
	From, To int64 // To is the offset after the last
	Err      error

	object Object
	block  *blockInfo // nil if the footer cannot be read
}

// Object returns the list entry of the damaged object.
func (d *Damage) Object() *Object { return &d.object }

// DamageFound receives a value after a Reader has found new damage.
func (c *Cache) DamageFound() <-chan struct{} { return c.found }

// noteResult records the result of a download for a read. mu must be held.
func (r *Reader) noteResult(e *entry) {
	switch {
	case e.err != nil && len(r.damaged) >= MaxDamaged:
	case e.key.pos == footerPos:
		r.note(&e.object, nil, e.err)
	default:
		r.note(&e.object, new(e.info), e.err)
	}
}

// note remembers and logs damage to a block or a footer, and forgets damage that was repaired. mu must be held.
func (r *Reader) note(o *Object, info *blockInfo, err error) {
	key := keyOf(o, info)
	if err == nil {
		delete(r.damaged, key)
		return
	}
	if _, known := r.damaged[key]; known || !errors.Is(err, ErrDamaged) {
		return
	}
	d := Damage{Key: o.Key(), From: o.From, To: o.To, Err: err, object: *o, block: info}
	if info != nil {
		d.From, d.To = info.from, info.to
	}
	if r.damaged == nil {
		r.damaged = map[entryKey]Damage{}
	}
	r.damaged[key] = d
	r.logger.Error("Tiered records cannot be read", "object", d.Key, "from", d.From, "to", d.To-1, "err", d.Err)
	work.Signal(r.cache.found)
}

// Damaged returns the known damage in the order of offsets. It forgets damage below the log start, and that of objects
// which have left the list.
func (r *Reader) Damaged(list []Object, logStart int64) []Damage {
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	maps.DeleteFunc(r.damaged, func(_ entryKey, d Damage) bool {
		i := Search(list, d.From)
		return d.To <= logStart || i == len(list) || list[i].Random != d.object.Random
	})
	return slices.SortedFunc(maps.Values(r.damaged), func(a, b Damage) int { return cmp.Compare(a.From, b.From) })
}

// check downloads a block, or the footer if info is nil, and records the result. It bypasses the cache, which says
// nothing about the present store.
func (r *Reader) check(ctx context.Context, o *Object, info *blockInfo) (f footer, err error) {
	if info == nil {
		f, err = downloadFooter(ctx, r.cache.store, o)
	} else {
		_, err = downloadBlock(ctx, r.cache.store, o, info)
	}
	r.cache.mu.Lock()
	defer r.cache.mu.Unlock()
	r.note(o, info, err)
	return f, err
}

// Confirm returns nil if the store has an object now, with its full length and the right footer.
func (r *Reader) Confirm(ctx context.Context, o *Object) error {
	_, err := r.check(ctx, o, nil)
	return err
}

// Verify is like Confirm, but also checks every block.
func (r *Reader) Verify(ctx context.Context, o *Object) error {
	f, err := r.check(ctx, o, nil)
	for i := 0; err == nil && i < len(f); i++ {
		_, err = r.check(ctx, o, new(f[i]))
	}
	return err
}

// Recheck downloads a damaged part again, and forgets the damage if it has been repaired.
func (r *Reader) Recheck(ctx context.Context, d *Damage) error {
	_, err := r.check(ctx, &d.object, d.block)
	return err
}
