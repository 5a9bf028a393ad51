package operations

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// addRemote adds the state of the object store and of the backups, if the cluster has a store or needs one.
func (r *Status) addRemote(ctx context.Context, adm Client) {
	ctx, cancel := context.WithTimeout(ctx, adm.optionalTimeout())
	defer cancel()
	if store, err := adm.API().Remote(ctx); err == nil && (store.Location != "" || len(store.Brokers) > 0) {
		r.Remote = store
		r.Backups, _ = adm.API().BackupStatus(ctx)
	}
}

// BackupSummary describes the last complete backup and the pending uploads in one line.
func BackupSummary(store *api.RemoteStatus, backups *api.BackupStatus, now time.Time) string {
	last := "unknown"
	switch {
	case backups == nil:
	case backups.LastComplete == nil:
		last = "none"
	default:
		last = ageText(now, backups.LastComplete.Time) + " ago"
	}
	return fmt.Sprintf("last backup %s   tiered %s   waiting for upload %s",
		last, humanize.Bytes(store.TieredBytes()), humanize.Bytes(store.PendingBytes()))
}

func ageText(now, then time.Time) string { return max(0, now.Sub(then)).Truncate(time.Second).String() }

// BackupProgressText describes the progress of a backup, a verification or a restore.
func BackupProgressText(p api.BackupProgress) string {
	var parts []string
	if p.Partitions > 0 {
		parts = append(parts, fmt.Sprintf("%d of %s", p.PartitionsDone, humanize.Plural(p.Partitions, "partition")))
	}
	if p.Bytes > 0 {
		parts = append(parts, humanize.Bytes(p.BytesDone)+" of "+humanize.Bytes(p.Bytes))
	}
	if p.LeftMillis > 0 {
		parts = append(parts, fmt.Sprintf("about %v left", time.Duration((p.LeftMillis+999)/1000)*time.Second))
	}
	step := cmp.Or(p.Step, "starting")
	if len(parts) == 0 {
		return step
	}
	return step + ": " + strings.Join(parts, ", ")
}

// BackupState returns "complete", "partial", "damaged" or "unreadable".
func BackupState(b *api.Backup) string {
	switch {
	case b.Error != "":
		return "unreadable"
	case b.Damage != nil:
		return "damaged"
	case b.MissingCount > 0:
		return "partial"
	}
	return "complete"
}

// BackupScope returns the words that follow the ID of a backup if it has only one virtual host.
func BackupScope(b *api.Backup) string {
	if b.VHost == "" {
		return ""
	}
	return " (only vhost " + humanize.Name(b.VHost) + ")"
}

// BackupDamageText describes the known damage in one sentence. s.Damaged must not be empty.
func BackupDamageText(s *api.BackupStatus) string {
	d := s.Damaged[0]
	example := d.Example.Problem
	if d.Example.Topic != "" {
		example = fmt.Sprintf("%s:%d: %s", d.Example.Topic, d.Example.Partition, example)
	}
	subject := "Backup " + d.Backup + " is damaged, and"
	if s.DamagedCount > 1 {
		subject = fmt.Sprintf("%d backups are damaged, of which the newest, %s,", s.DamagedCount, d.Backup)
	}
	return fmt.Sprintf("%s has lost %s (%s).", subject, humanize.Plural(d.Objects, "object"), example)
}

// RestoreSubject names what a restore brings back.
func RestoreSubject(r *api.Restore) string {
	switch {
	case r.VHost != "":
		return "virtual host " + humanize.Name(r.VHost)
	case r.Queue != "":
		return "queue " + humanize.Name(r.Queue)
	case r.Topic != "":
		return "topic " + humanize.Name(r.Topic)
	}
	return "the cluster"
}
