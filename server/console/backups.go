package console

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// listTime bounds the listing of the backups, so that the page still shows why a store does not respond.
const listTime = 5 * time.Second

// Backups describes the object store, the backups in it, and the work in progress.
type Backups struct {
	Partial
	Paging
	Diagnosis []operations.Finding `json:"diagnosis"`
	Remote    api.RemoteStatus     `json:"remote"`
	Status    *api.BackupStatus    `json:"status"` // nil if there is no object store or no controller
	Backups   []api.Backup         `json:"backups"`
	Claims    []api.RemoteClaim    `json:"claims"`
	Usage     []api.RemoteUsage    `json:"usage"`
}

func backupsView() *view {
	return &view{
		name: "backups", section: "operations", title: "Backups", maxPause: 5 * time.Second, reader: reads(readBackups),
		about: "The object store, its backups, and the progress of backups and restores.", params: []field{pageParam},
	}
}

func readBackups(v *visit) (*Backups, error) {
	out := &Backups{}
	if err := v.local("/v1/remote", &out.Remote); err != nil {
		return nil, err
	}
	var all []api.Backup
	if out.Remote.Location != "" {
		var err error
		out.Status, err = v.adm.API().BackupStatus(v.ctx)
		out.note(err)
		out.Diagnosis = operations.DiagnoseRemote(&out.Remote, out.Status, time.Now(), v.complete)
		all, err = v.listBackups(out.Status, out.Remote.Works())
		out.note(err)
		out.Claims, out.Usage = v.claims.Claims, v.claims.Usage
	}
	var err error
	out.Backups, out.Paging, err = pageOf(v, all, rowsPerPage)
	return out, err
}

// listBackups lists the store again only after a new backup, new damage or a minute, because an open page is updated
// every few seconds, and stores charge for requests.
func (v *visit) listBackups(s *api.BackupStatus, withClaims bool) ([]api.Backup, error) {
	version := time.Now().Truncate(time.Minute).String()
	if s != nil && s.Last != nil {
		version += s.Last.ID
	}
	if s != nil {
		version += fmt.Sprint(" ", s.DamagedCount)
	}
	if v.seen == version {
		return v.backups, nil
	}
	ctx, cancel := context.WithTimeout(v.ctx, listTime)
	defer cancel()
	list, err := v.adm.API().Backups(ctx, "")
	if err != nil {
		return nil, fmt.Errorf("the backups cannot be listed: %w", err)
	}
	claims := &api.RemoteClaims{}
	if withClaims {
		if claims, err = v.adm.API().RemoteClaims(ctx); err != nil {
			return list.Backups, fmt.Errorf("the claims cannot be listed: %w", err)
		}
	}
	v.seen, v.backups, v.claims = version, list.Backups, *claims
	return list.Backups, nil
}

// The following methods are called by the template.

func (b *Backups) State(backup api.Backup) string { return operations.BackupState(&backup) }
func (b *Backups) Subject(r *api.Restore) string  { return operations.RestoreSubject(r) }

func (b *Backups) Progress(p api.BackupProgress) string { return operations.BackupProgressText(p) }

// Share returns the completed fraction of a job.
func (b *Backups) Share(p api.BackupProgress) float64 {
	if p.Bytes > 0 {
		return float64(p.BytesDone) / float64(p.Bytes)
	}
	return float64(p.PartitionsDone) / float64(max(p.Partitions, 1))
}

// Jobs returns the newest jobs, newest first.
func (b *Backups) Jobs() []api.BackupJob {
	const most = 5
	jobs := slices.Clone(b.Status.Jobs[max(0, len(b.Status.Jobs)-most):])
	slices.Reverse(jobs)
	return jobs
}

func backupActions() []*action {
	const section, list = "operations", "backups"
	return []*action{
		{
			name: "create-backup", section: section, list: list, title: "Back up the cluster", verb: "Back up",
			prepare: createBackup,
			fields:  []field{{name: "vhost", label: "Only the virtual host", help: "Empty: the whole cluster."}},
		},
		{
			name: "verify-backup", section: section, list: list, title: "Verify a backup", verb: "Verify",
			prepare: verifyBackup,
			fields:  []field{{name: "backup", label: "Backup", required: true, kind: fixed}},
		},
		{
			name: "delete-backup", section: section, list: list, title: "Delete a backup", verb: "Delete", danger: true,
			prepare: deleteBackup, fields: []field{{name: "backup", label: "Backup", required: true, kind: fixed}},
		},
	}
}

func createBackup(v *visit, in url.Values) (*Change, error) {
	if vhost := in.Get("vhost"); vhost != "" {
		return createVHostBackup(v, vhost)
	}
	return &Change{
		Says:    "Back up all topics, queues, group offsets, users and settings now. Clients are not interrupted.",
		Command: v.command("backup create", nil, "--wait"), back: link("backups"),
		do: func() (string, error) {
			_, err := v.adm.API().CreateBackup(v.ctx)
			return "The backup has started.", err
		},
	}, nil
}

func createVHostBackup(v *visit, vhost string) (*Change, error) {
	c := &Change{
		Says:    fmt.Sprintf("Back up the virtual host %s now. Clients are not interrupted.", humanize.Name(vhost)),
		Command: v.command("backup create", nil, "--vhost", vhost, "--wait"), back: link("backups"),
		do: func() (string, error) {
			_, err := v.adm.API().CreateVHostBackup(v.ctx, vhost)
			return "The backup has started.", err
		},
	}
	if vhost == meta.DefaultVHost { // It has no list of contents.
		return c, nil
	}

	// A backup loses nothing, so its confirmation also covers objects that appear after the preview.
	contents, err := v.contentsOf(vhost)
	c.dependsOn(vhost)
	c.listContents(contents)
	return c, err
}

func verifyBackup(v *visit, in url.Values) (*Change, error) {
	id := in.Get("backup")
	return &Change{
		Says:    fmt.Sprintf("Download the backup %s, and compare its checksums.", humanize.Name(id)),
		Command: v.command("backup verify", []string{id}), back: link("backups"),
		do: func() (string, error) {
			_, err := v.adm.API().VerifyBackup(v.ctx, id)
			return "The verification has started.", err
		},
	}, nil
}

func deleteBackup(v *visit, in url.Values) (*Change, error) {
	id := in.Get("backup")
	plan, err := v.adm.API().DeleteBackup(v.ctx, id, true)
	if err != nil {
		return nil, err
	}
	return &Change{
		Says:    "If you continue, " + plan.Effect + ".",
		Command: v.command("backup delete", []string{id}), back: link("backups"),
		do: func() (string, error) {
			_, err := v.adm.API().DeleteBackup(v.ctx, id, false)
			return "The backup was deleted.", err
		},
	}, nil
}
