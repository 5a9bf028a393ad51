package persistent

// Journal remembers which keys of a collection were written most recently, so that two versions of the collection can
// be compared without visiting the keys that did not change. A Journal is an immutable value. The zero value belongs to
// an empty collection.
type Journal[K comparable] struct {
	// Records form lists from the newest to the oldest. When the list recent is full it replaces the list earlier,
	// which bounds the memory.
	recent, earlier *record[K]
	length          int // of recent
}

type record[K comparable] struct {
	key      K
	previous *record[K]
}

// With returns the journal after a write to a key. The journal remembers between keep and twice as many writes.
func (j Journal[K]) With(key K, keep int) Journal[K] {
	if j.length >= keep {
		return Journal[K]{recent: &record[K]{key: key}, earlier: j.recent, length: 1}
	}
	return Journal[K]{recent: &record[K]{key, j.recent}, earlier: j.earlier, length: j.length + 1}
}

// Since returns the keys that were written after old, each once, the most recent first. ok is false if the journal
// cannot tell, because old is empty, is too far back, or is not an earlier version of j.
func (j Journal[K]) Since(old Journal[K]) (keys []K, ok bool) {
	if j.recent == old.recent {
		return nil, true
	}
	if old.recent == nil {
		return nil, false
	}
	seen := map[K]bool{}
	for _, r := range [2]*record[K]{j.recent, j.earlier} {
		for ; r != nil; r = r.previous {
			if r == old.recent {
				return keys, true
			}
			if !seen[r.key] {
				seen[r.key] = true
				keys = append(keys, r.key)
			}
		}
	}
	return nil, false
}
