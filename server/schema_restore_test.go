package server_test

import (
	"bytes"
	"path/filepath"
	"strings"
	"testing"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/config"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/protocol/record"
	"github.com/balsa-broker/balsa/service/schema/frame"
)

func (x *publishers) operator() api.Client { return api.Client{Root: "http://" + x.HTTPAddress()} }

func (x *publishers) restore(r api.RestoreRequest) {
	x.t.Helper()
	_, err := x.operator().Restore(x.t.Context(), r)
	testkit.Must(x.t, err)
	testkit.Until(x.t, "the restore ends", func() bool { return !x.Services().Node.Image().Restore.Running() })
}

func TestSchemaIDsSurviveARestore(t *testing.T) {
	t.Parallel()
	settings := map[string]string{
		"balsa.remote.url": "file://" + filepath.ToSlash(t.TempDir()), "balsa.backup.interval.ms": "-1",
	}
	original := startPublishers(t, settings)
	testkit.Must(t, original.create("orders", 1))
	original.accepts("orders", record.Builder{}, plainText)
	testkit.Must(t, original.set("orders", config.ValueValidation, "true"))
	kept, _ := original.register("orders-value", "Order")
	_, err := original.operator().CreateBackup(t.Context())
	testkit.Must(t, err)
	var list *api.BackupList
	testkit.Until(t, "the backup is listed", func() bool {
		list, err = original.operator().Backups(t.Context(), "")
		return err == nil && len(list.Backups) > 0
	})
	original.register("lost-value", "Lost")

	cluster := original.Services().Node.Image().ClusterID
	warns := func(x *publishers, want bool) {
		t.Helper()
		plan, err := x.operator().Restore(t.Context(), api.RestoreRequest{
			Backup: list.Backups[0].ID, Cluster: cluster, Topic: "orders", As: "old", DryRun: true,
		})
		testkit.Must(t, err)
		if strings.Contains(strings.Join(plan.Notes, " "), "schema IDs") != want {
			t.Errorf("the notes are %q, want a warning = %t", plan.Notes, want)
		}
	}
	warns(original, false)
	other := startPublishers(t, settings)
	warns(other, true)
	other.register("weather-value", "Weather")
	warns(other, true)
	other.Stop()

	check := func(x *publishers) {
		x.accepts("orders", record.Builder{}, kept)
		x.mentions(x.produce("orders", record.Builder{}, plainText), "INVALID_RECORD")
		x.mentions(x.produce("_schemas", record.Builder{}, plainText), ownedByRegistry)
		x.awaitEnd("orders", 2)
		if again, _ := x.register("orders-value", "Order"); !bytes.Equal(again, kept) {
			t.Errorf("the ID has changed from %x to %x", kept, again)
		}
		fresh, _ := x.register("new-value", "New")
		if ref, _, _ := frame.Cut(fresh); ref.ID <= 10_000 {
			t.Errorf("a new schema gets the ID %d, which a lost one may have had", ref.ID)
		}
	}
	testkit.Must(t, original.set("_schemas", config.SchemaRegistry, "false"))
	_, err = original.admin.DeleteTopic(t.Context(), "_schemas")
	testkit.Must(t, err)
	original.restore(api.RestoreRequest{Backup: list.Backups[0].ID, Topic: "_schemas"})
	check(original)
	original.restore(api.RestoreRequest{Backup: list.Backups[0].ID, Topic: "_schemas", As: "copy"})
	_, err = original.admin.DeleteTopic(t.Context(), "copy")
	testkit.Must(t, err)
	original.Stop()

	restored := startPublishers(t, settings)
	restored.restore(api.RestoreRequest{Backup: list.Backups[0].ID})
	check(restored)
	warns(restored, false)
}
