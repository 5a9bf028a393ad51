package browser

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/balsa-broker/balsa/internal/testkit"
)

var backupPages = []string{
	"backups", "do/create-backup", "do/verify-backup", "do/restore", "do/cancel-restore", "do/resume-restored",
	"do/delete-backup",
}

// TestBackups makes and verifies a backup, and restores a topic from it twice. The second restore cannot download its
// records, and is cancelled.
func TestBackups(t *testing.T) {
	t.Parallel()
	store := t.TempDir()
	c := start(t, false, nil, "balsa.remote.url=file://"+store, "balsa.backup.interval.ms=-1")
	c.shows("balsa remote check", `(?s)ok.*ok.*ok`)
	v := &tour{tab: newTab(t, c.console(1), lightWide), c: c, used: map[string]bool{}}
	v.open("/")
	v.c.run("balsa topic create invoices; echo invoice-7 | balsa produce invoices")
	v.section("Operations", "Backups")
	v.shows("#last", "none")
	v.click("Back up now")
	v.act()
	v.c.shows("balsa backup list", ` complete `)
	v.shows("#backups tbody", "complete")
	v.click("Verify")
	v.act()
	v.shows("#jobs tbody", `verify\s+done`)

	v.arrived(v.press("#backups", "Restore"))
	v.act("topic", "invoices", "as", "invoices-old")
	v.shows("#restore", "topic invoices-old is done")
	v.c.shows("balsa consume invoices-old", "^invoice-7\n$")
	v.page("backups")
	v.click("End the hold")
	v.act("topic", "invoices-old")
	v.c.shows("balsa backup resume", "nothing to resume")

	// A restore starts if its objects have the right sizes, and then keeps retrying a damaged one.
	pieces, err := filepath.Glob(filepath.Join(store, "*", "pieces", "*", "*"))
	testkit.Must(t, err)
	for _, piece := range pieces {
		content, err := os.ReadFile(piece)
		testkit.Must(t, err)
		testkit.Must(t, os.WriteFile(piece, bytes.ReplaceAll(content, []byte("invoice-7"), []byte("invoice-8")), 0o600))
	}
	v.click("Restore")
	v.act("topic", "invoices", "as", "invoices-lost")
	v.shows(".note.warn", "keeps retrying invoices-lost:0")
	v.inspect("backups-restoring")
	v.click("Cancel the restore")
	v.act()
	v.shows("#restore", "is cancelled")
	v.shows("#usage tbody", "B")
	v.arrived(v.press("#backups", "Delete"))
	v.act()
	v.shows("#last", "none")
	for _, name := range backupPages {
		if !v.used[name] {
			t.Errorf("the test leaves out %s", name)
		}
	}
}
