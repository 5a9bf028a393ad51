package operations

import (
	"fmt"
	"time"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// These limits keep short interruptions out of the diagnosis.
const (
	uploadPatience = 15 * time.Minute
	sweepPatience  = time.Hour
	backupPatience = 10 * time.Minute // in addition to two intervals
)

// storeFailures has the start of a sentence and the first step to take, for each value of api.RemoteBroker.Cause.
var storeFailures = map[string]struct{ says, next string }{
	"down":    {"The object store is unavailable", "check the store, and the network path to it"},
	"slow":    {"The object store is too slow", "check the load of the store, and the network path to it"},
	"full":    {"The object store is full", "raise its quota, or lower balsa.backup.retention.ms"},
	"refused": {"The object store refuses access", "check balsa.remote.credentials, and the permissions of the key"},
	"no_marker": {
		"The object store lacks this cluster's marker", "check balsa.remote.url, and that a shared directory is mounted",
	},
	"taken_over": {
		"The object store has been taken over by another cluster", "stop this cluster if the other one has replaced it",
	},
}

// DiagnoseRemote returns only the findings about the object store and the backups. backups may be nil.
func DiagnoseRemote(
	store *api.RemoteStatus, backups *api.BackupStatus, now time.Time, command func(string) string,
) []Finding {
	d := &diagnosis{r: &Status{Remote: store, Backups: backups}, now: now, command: command}
	d.objectStore()
	if store != nil {
		d.storeAdvice(store)
	}
	return d.found
}

// storeAdvice reports what may be intended, and is therefore not part of the cluster's status.
func (d *diagnosis) storeAdvice(store *api.RemoteStatus) {
	warned := map[string][]int32{}
	for _, b := range store.Brokers {
		if b.Warning != "" {
			warned[b.Warning] = append(warned[b.Warning], b.Broker)
		}
	}
	for _, warning := range sortedKeys(warned) {
		d.note(fmt.Sprintf("On %s, %s.", BrokersText(warned[warning]), warning))
	}
	if s := store.Sweep; s != nil && s.ClaimedBytes > 0 {
		d.note(fmt.Sprintf("The last sweep kept %s only for clusters that were restored from this one.",
			humanize.Bytes(s.ClaimedBytes)), "if such a cluster no longer exists: "+d.command("remote release CLUSTER-ID"))
	}
}

// objectStore reports only warnings. No write waits for the store, so its failure does not make a restart unsafe.
func (d *diagnosis) objectStore() {
	store := d.r.Remote
	if store == nil {
		return
	}
	if store.Unavailable != "" {
		d.note("The object store is not in use yet: "+store.Unavailable, d.command("feature list"))
		return
	}
	d.storeLocations(store)
	d.copiedCluster(store)
	failing := d.storeFailures(store)
	d.tieredTopics(store, failing)
	if s := store.Sweep; s != nil && s.Error != "" && !failing && d.now.Sub(s.FailingSince) >= sweepPatience {
		d.warnRemote(fmt.Sprintf("Unused objects have not been deleted from the object store for %s: %s.",
			ageText(d.now, s.FailingSince), s.Error))
	}
	if d.r.Backups != nil {
		d.backups(d.r.Backups)
		d.restore()
		d.backupAfterRestore(d.r.Backups)
		d.holds(d.r.Backups)
	}
}

func (d *diagnosis) warnRemote(says string, next ...string) {
	d.found = append(d.found, Finding{Says: says, Next: next, Warning: true})
}

// storeFailures reports each cause once, with the brokers that it affects.
func (d *diagnosis) storeFailures(store *api.RemoteStatus) (failing bool) {
	var without []int32
	affected, example := map[string][]int32{}, map[string]api.RemoteBroker{}
	for _, b := range store.Brokers {
		if b.Location == "" {
			without = append(without, b.Broker)
		} else if b.Cause != "" {
			affected[b.Cause] = append(affected[b.Cause], b.Broker)
			example[b.Cause] = b
		}
	}
	if len(without) > 0 {
		d.warnRemote(fmt.Sprintf("The setting balsa.remote.url is missing on %s. Backups fail there, and tiered "+
			"records cannot be read.", BrokersText(without)),
			"set it on every broker, and restart "+BrokersText(without))
	}
	for _, cause := range sortedKeys(affected) {
		failure, known := storeFailures[cause]
		if !known {
			failure = storeFailures["down"]
		}
		next := []string{failure.next, d.command("remote check")}
		if cause == "no_marker" {
			next = append(next, "only if the store was emptied or replaced on purpose: "+d.command("remote init"))
		}
		if cause == "taken_over" {
			next = append(next, "if the take-over was a mistake: "+d.command("remote take-over --undo CLUSTER-ID"))
		}
		d.warnRemote(fmt.Sprintf("%s, for %s on %s. Writes and local reads continue. The last error was: %s.",
			failure.says, ageText(d.now, example[cause].Since), BrokersText(affected[cause]),
			example[cause].Error), next...)
	}
	return len(without)+len(affected) > 0
}

func (d *diagnosis) tieredTopics(store *api.RemoteStatus, storeFails bool) {
	reported := map[api.UnreadableObject]bool{} // every replica finds the same damage
	for _, b := range store.Brokers {
		t := b.Tiered
		late := !t.PendingSince.IsZero() && d.now.Sub(t.PendingSince) >= uploadPatience
		if t.PendingBytes > 0 && (late || storeFails) {
			says := fmt.Sprintf("Broker %d has %s of tiered topics that are not uploaded yet, and stay on its disk.",
				b.Broker, humanize.Bytes(t.PendingBytes))
			if t.UploadError != "" && !storeFails {
				says += " The last error was: " + t.UploadError + "."
			}
			d.warnRemote(says)
		}
		for _, o := range t.Unreadable {
			if reported[o] {
				continue
			}
			reported[o] = true
			d.warnRemote(fmt.Sprintf("Offsets %d to %d of %s:%d cannot be read: %s. Their consumers get errors.",
				o.From, o.To-1, o.Topic, o.Partition, o.Error),
				"restore the object "+o.Object+" in the store",
				"the manual's runbook for BalsaObjectUnreadable says how to give the records up")
		}
		if more := t.UnreadableCount - len(t.Unreadable); more > 0 {
			d.warnRemote(fmt.Sprintf("Broker %d cannot read %s.", b.Broker, humanize.Plural(more, "more object")))
		}
	}
}

func (d *diagnosis) backups(s *api.BackupStatus) {
	create := d.command("backup create --wait")
	d.damagedBackups(s)
	if s.ExcludeIgnored != "" {
		d.warnRemote("The setting balsa.backup.topics.exclude has no effect yet. " + s.ExcludeIgnored)
	}
	if s.Error != "" {
		d.warnRemote("The last attempt to make a backup failed: "+s.Error+".", create)
	}
	if b := s.Last; b != nil && len(b.Missing) > 0 {
		first := b.Missing[0]
		d.warnRemote(fmt.Sprintf("The last backup is partial. It lacks records of %s, such as %s:%d (%s).",
			humanize.Plural(b.MissingCount, "partition"), first.Topic, first.Partition, first.Reason), create)
	}
	overdue := 2*time.Duration(s.IntervalMillis)*time.Millisecond + backupPatience
	if b := s.LastComplete; b != nil && s.IntervalMillis > 0 && d.now.Sub(b.Time) > overdue {
		d.warnRemote(fmt.Sprintf("The last complete backup is %s old.", ageText(d.now, b.Time)), d.command("backup status"))
	}
}
