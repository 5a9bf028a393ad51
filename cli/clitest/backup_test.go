package clitest

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/testkit"
	"github.com/balsa-broker/balsa/segment/remote"
)

// withDirectory starts a broker whose object store is dir, and which makes backups only on request.
func withDirectory(t *testing.T, dir string) commands {
	return commands{t, testBroker(t, map[string]string{
		"balsa.remote.url": "file://" + filepath.ToSlash(dir), "balsa.backup.interval.ms": "-1",
		"balsa.remote.sweep.interval.ms": "1000",
	})}
}

// makeOld makes all files below dir older than the sweep's grace period.
func makeOld(t *testing.T, dir string) {
	then := time.Now().Add(-2 * remote.Grace)
	testkit.Must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			_ = os.Chtimes(path, then, then) // the broker may have deleted the file
		}
		return nil
	}))
}

func TestBackupCommands(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	c := withDirectory(t, dir)
	c.awaitStore()
	c.must("topic create orders")
	c.produce("orders", 0, 5)
	c.must("backup create --wait", "is complete: 1 topic, 0 queues")
	var backups []api.Backup
	testkit.Must(t, json.Unmarshal([]byte(c.must("backup list -o json")), &backups))
	if len(backups) != 1 {
		t.Fatalf("got %+v", backups)
	}
	c.must("backup list", backups[0].ID, "complete")
	c.must("backup status", "only on request", backups[0].ID)
	c.must("backup verify", backups[0].ID+" is valid")
	c.must("cluster status", "All is well", "last backup", "waiting for upload 0 B")

	c.fails("backup restore --topic orders", base.ExitFailed, "orders")
	c.must("backup restore --topic orders --as old --dry-run", "would restore topic old", "nothing was changed")
	c.must("backup restore --topic orders --as old --wait", "restored topic old")
	if got, want := c.must("consume old"), c.must("consume orders"); got != want || want == "" {
		t.Errorf("restored %q, want %q", got, want)
	}
	c.must("cluster status", "on hold: 1", "backup resume")
	if file := c.must("topic export old"); strings.Contains(file, "hold") {
		t.Errorf("applying this file would put the topic on hold again: %s", file)
	}
	c.fails("backup resume --topic unknown", base.ExitFailed, "does not exist")
	c.must("backup resume --topic old --yes", "resumed old")
	c.must("backup resume", "nothing to resume")

	// The sweep deletes an orphan, and keeps what the backup needs.
	pieces := filepath.Join(dir, backups[0].Cluster, "pieces")
	orphan := filepath.Join(pieces, "orphan")
	testkit.Must(t, os.WriteFile(orphan, nil, 0o600))
	makeOld(t, pieces)
	testkit.Until(t, "the orphan is deleted", func() bool { _, err := os.Stat(orphan); return err != nil })
	c.must("backup verify " + backups[0].ID)

	testkit.Must(t, os.RemoveAll(pieces))
	if code, stdout, _ := c.run("backup verify"); code != base.ExitUnhealthy || !strings.Contains(stdout, "does not exist") {
		t.Errorf("exit code %d: %s", code, stdout)
	}
	for _, command := range []string{"backup list", "backup status", "cluster status"} {
		c.must(command, backups[0].ID, "damaged")
	}
	c.must("config set balsa.backup.topics.exclude=old balsa.backup.upload.max.bytes.per.second=1048576")
	c.awaits("backup status", "upload limit 1.0 MiB/s")
	c.must("backup create --wait", "is complete: 1 topic", "excluded: old")

	remove := "backup delete " + backups[0].ID
	c.fails(remove, base.ExitUsage, "--yes")
	c.must(remove+" --yes -o json", `"effect"`, backups[0].ID)
	c.fails(remove+" --dry-run", base.ExitNotFound, "there is no backup")
	c.must("remote status", "this cluster has", "backup delete")
	c.fails("backup restore --cancel --dry-run", base.ExitFailed, "no restore is running")
}

func TestRestoreNamesDeletedSchemas(t *testing.T) {
	t.Parallel()
	c := withDirectory(t, t.TempDir())
	c.awaitStore()
	c.must("topic create pay")
	c.feed("schema register pay-value", `"long"`)
	c.feed("schema register other-value", `"string"`)
	c.must("backup create --wait")
	const restore = "backup restore --topic pay --as copy --dry-run"

	// Neither a soft deletion nor the schema of another topic keeps the records from being decoded.
	c.must("schema delete pay-value --yes")
	c.must("schema delete other-value --yes")
	c.must("schema delete other-value --permanent --yes")
	if plan := c.must(restore); strings.Contains(plan, "schema") {
		t.Errorf("the topic's schema is still known, but the plan mentions schemas:\n%s", plan)
	}

	c.must("schema delete pay-value --permanent --yes")
	c.must(restore, "no longer has these schemas of the backup: ID 1 (pay-value, version 1).")

	// The plan's advice leads to the definition.
	c.must("backup restore --topic _schemas --as schemas-old --wait")
	c.must("consume schemas-old", "pay-value", "long")

	// The same text under a new ID does not help.
	c.feed("schema register pay-value", `"long"`)
	c.must(restore, "ID 1 (pay-value, version 1)")
}

func TestRemoteCommands(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "store")
	c := withDirectory(t, dir) // the broker starts although its store does not exist
	c.awaits("cluster status --check", "The object store is unavailable")
	if code, stdout, _ := c.run("remote check"); code != base.ExitUnhealthy || !strings.Contains(stdout, "does not exist") {
		t.Errorf("exit code %d: %s", code, stdout)
	}
	old := filepath.Join(dir, "old")
	testkit.Must(t, os.MkdirAll(old, 0o755))
	c.awaitStore()
	c.awaits("remote status", "1 ok 0 B")

	testkit.Must(t, os.WriteFile(filepath.Join(old, "marker"), nil, 0o600))
	c.fails("remote take-over old", base.ExitUsage, "--yes")
	c.fails("remote take-over old --force --dry-run", base.ExitFailed, "may still be running")
	c.fails("remote take-over old --force --yes", base.ExitFailed, "may still be running")
	testkit.Must(t, os.Mkdir(filepath.Join(old, "pieces"), 0o755))
	testkit.Must(t, os.WriteFile(filepath.Join(old, "pieces", "x"), make([]byte, 2048), 0o600))
	if out := c.must("remote status", "cluster old has 2.0 KiB"); strings.Contains(out, "take-over") {
		t.Errorf("the status advises to take over a running cluster: %s", out)
	}
	makeOld(t, old)
	c.must("remote status", "stopped since", "remote take-over --force", "-- old")
	c.fails("remote release old --yes", base.ExitFailed, "take-over --force -- old")
	c.fails("remote take-over old --dry-run", base.ExitFailed, "no record of a restore")
	c.fails("remote take-over old --yes", base.ExitFailed, "no record of a restore")
	c.must("remote take-over old --force --dry-run", "nothing was changed", "expired backups of cluster old", "0 backups")
	c.must("remote take-over old --force --yes", "now manages the objects of cluster old")

	testkit.Must(t, os.Mkdir(filepath.Join(old, "claims"), 0o755))
	testkit.Must(t, os.WriteFile(filepath.Join(old, "claims", "trial.0.3.0"), nil, 0o600))
	c.must("remote status", "also manages the objects of old", "cluster trial claims 3 objects of cluster old")
	c.must("remote status -o json", `"claimant": "trial"`, `"brokers"`)
	c.must("remote release trial --dry-run", "3 objects that cluster trial")
	c.must("remote release trial --yes", "released the claims")
	c.fails("remote release trial --yes", base.ExitFailed, "has no claim")
	c.must("remote take-over old --undo --yes", "is undone")

	if runtime.GOOS != "windows" {
		const local = "on the file system of the data directory"
		if code, _, stderr := c.run("remote check"); code != 0 || !strings.Contains(stderr, local) {
			t.Errorf("exit code %d: %s", code, stderr)
		}
		c.must("remote status", local)
	}
	c.must("remote init --yes", "created the marker")
}

func TestBackupCommandsWithoutAStore(t *testing.T) {
	t.Parallel()
	c := commands{t, testBroker(t, nil)}
	for _, line := range []string{"remote check", "remote status", "remote init --yes", "backup create", "backup list"} {
		c.fails(line, base.ExitFailed, "balsa.remote.url")
	}
	if out := c.must("cluster status"); strings.Contains(out, "backup") {
		t.Errorf("got %s", out)
	}
	for _, flags := range []string{
		"--topic a --queue b", "--as b", "--vhost v --as copy", "--topic=", "some-id --at 2h",
		"s3://acme/balsa", "--cancel --topic a",
	} {
		c.fails("backup restore "+flags, base.ExitUsage, "")
	}
}

func TestBackupWaitShowsProgressAndOutlivesTheController(t *testing.T) {
	t.Parallel()
	running := api.BackupJob{ID: "2", State: api.JobRunning, Progress: api.BackupProgress{
		Step: "uploading", Bytes: 2048, BytesDone: 1024, LeftMillis: 3000,
	}}
	partial := api.BackupJob{ID: "2", State: api.JobDone, Backup: &api.Backup{
		ID: "b", MissingCount: 1, Missing: []api.MissingPartition{{Topic: "orders", Reason: "no leader"}},
	}}
	var mu sync.Mutex
	responses := []any{
		nil, // the controller fails during the request
		api.BackupStatus{},
		api.BackupJob{ID: "1", State: api.JobQueued},
		nil,                // no controller
		api.BackupStatus{}, // a new controller, which does not know the job
		api.BackupJob{ID: "2", State: api.JobQueued},
		api.BackupStatus{Jobs: []api.BackupJob{running}},
		api.BackupStatus{Jobs: []api.BackupJob{partial}},
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		if responses[0] == nil {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		_ = json.NewEncoder(w).Encode(responses[0])
		responses = responses[1:]
	}))
	defer server.Close()
	code, stdout, stderr := commands{t: t}.run(fmt.Sprint("backup create --wait --http ", server.URL))
	if code != base.ExitUnhealthy || !strings.Contains(squeezed(stdout), "orders 0 no leader") ||
		!strings.Contains(stderr, "uploading: 1.0 KiB of 2.0 KiB, about 3s left") {
		t.Errorf("exit code %d\n%s%s", code, stdout, stderr)
	}
}
