package replica

import (
	"slices"
	"testing"

	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/internal/vfs/crashfs"
)

func TestNoNoteOutlivesItsReplica(t *testing.T) {
	empty := meta.NewImage()
	empty.Version, empty.ClusterID = 2, "c"
	for name, c := range map[string]struct {
		rest RestKind
		end  func(*Table)
	}{
		"removing an unwritten replica": {RestUnwritten, func(rs *Table) { rs.Reconcile(empty, true) }},
		"removing a stored replica":     {RestStored, func(rs *Table) { rs.Reconcile(empty, true) }},
		"closing the table":             {RestStored, func(rs *Table) { testkit.Must(t, rs.CloseAll()) }},
	} {
		rs := newTestTable(t, &openedHost{rest: c.rest}, crashfs.New(1))
		var released []string
		notes := NewNotes(rs, func(note string) { released = append(released, note) })
		rs.Reconcile(imageWithReplica(), true)
		r, _ := rs.Get(11)
		notes.Swap(r, "early")

		c.end(rs)
		rs.wg.Wait()
		notes.Swap(r, "late")
		if want := []string{"early", "late"}; notes.Len() != 0 || !slices.Equal(released, want) {
			t.Errorf("%s has left %d notes and released %v, want none left and %v", name, notes.Len(), released, want)
		}
	}
}
