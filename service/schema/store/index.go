package store

import (
	"bytes"
	"cmp"
	"iter"
	"strings"

	"github.com/balsa-broker/balsa/internal/persistent"
)

// These types give the indexes of a State their orders. Within a subject, the latest version is the first.
type (
	bySubject Version
	byID      Version
	byGUID    Version
	byOffset  Version
)

func (v *Version) before(w *Version) bool {
	if order := v.Subject.compare(w.Subject); order != 0 {
		return order < 0
	}
	return v.Number > w.Number
}

func (v *bySubject) Before(w *bySubject) bool { return (*Version)(v).before((*Version)(w)) }

func (v *byID) Before(w *byID) bool {
	if v.ID != w.ID {
		return v.ID < w.ID
	}
	return (*Version)(v).before((*Version)(w))
}

func (v *byGUID) Before(w *byGUID) bool {
	if order := bytes.Compare(v.GUID[:], w.GUID[:]); order != 0 {
		return order < 0
	}
	return (*Version)(v).before((*Version)(w))
}

func (v *byOffset) Before(w *byOffset) bool { return v.Offset < w.Offset }

// index is one of the orders of versions.
type index[T any] interface {
	*bySubject | *byID | *byGUID | *byOffset
	persistent.Ordered[T]
}

// scan yields the versions of an index from first on, while they satisfy a condition.
func scan[T index[T]](set *persistent.Set[T], first T, while func(*Version) bool) iter.Seq[*Version] {
	return func(yield func(*Version) bool) {
		set.EachFrom(first, func(v T) bool { return while((*Version)(v)) && yield((*Version)(v)) })
	}
}

// edge is a reference to a version, which need not exist.
type edge struct {
	subject Subject
	number  int32
	from    *Version
}

func (e *edge) Before(f *edge) bool {
	if order := cmp.Or(e.subject.compare(f.subject), cmp.Compare(e.number, f.number)); order != 0 {
		return order < 0
	}
	return e.from.before(f.from)
}

// spelling is a key as another registry has written it.
type spelling struct {
	key  key
	text string
}

func (s *spelling) Before(t *spelling) bool {
	a, b := &s.key, &t.key
	return cmp.Or(strings.Compare(a.Subject, b.Subject), cmp.Compare(a.Version, b.Version),
		strings.Compare(a.Type, b.Type), strings.Compare(a.Context, b.Context), strings.Compare(s.text, t.text)) < 0
}
