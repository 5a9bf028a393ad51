package operations

import (
	"fmt"
	"slices"
	"strings"

	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/cluster/meta"
)

// runningRestore returns nil if no restore is known to run.
func (d *diagnosis) runningRestore() *api.Restore {
	if s := d.r.Backups; s != nil && s.Restore != nil && s.Restore.State == api.JobRunning {
		return s.Restore
	}
	return nil
}

// leaderlessInRestore reports those of some partitions without a leader that are being restored, and returns the rest.
func (d *diagnosis) leaderlessInRestore(all []Partition) []Partition {
	r := d.runningRestore()
	rest := slices.DeleteFunc(all, func(p Partition) bool { return r != nil && restores(r, p.Topic) })
	if n := len(all) - len(rest); n > 0 {
		d.trouble(areText(n, "partition") + " being restored, and cannot be used yet.")
	}
	return rest
}

// restores reports whether a topic may be a part of a restore.
func restores(r *api.Restore, topic string) bool {
	if r.VHost != "" {
		return meta.QualifierOf(topic) == r.VHost || strings.HasPrefix(topic, meta.QueueName{VHost: r.VHost}.Resource())
	}
	return r.Topic == "" || r.Topic == topic
}

// backupAfterRestore warns while the last backup is that of the empty cluster.
func (d *diagnosis) backupAfterRestore(s *api.BackupStatus) {
	r, b := s.Restore, s.LastComplete
	if r != nil && r.Topic+r.VHost == "" && b != nil && b.Topics+b.Queues == 0 && b.Time.Before(r.Finished) {
		d.warnRemote("The last complete backup is empty, because it is from before the restore.",
			d.command("backup create --wait"))
	}
}

func (d *diagnosis) restore() {
	r := d.runningRestore()
	if r == nil {
		return
	}
	says := fmt.Sprintf("The restore of %s is running (%s).", RestoreSubject(r), BackupProgressText(r.Progress))
	if len(r.Problems) > 0 {
		p, what := r.Problems[0], ""
		if p.Topic != "" {
			what = fmt.Sprintf(" %s:%d", p.Topic, p.Partition)
		}
		says += fmt.Sprintf(" It keeps retrying%s: %s.", what, p.Problem)
	}
	d.warnRemote(says, d.command("backup status --wait"))
}

// holds reminds the operator of the last step of a restore.
func (d *diagnosis) holds(s *api.BackupStatus) {
	if s.Held > 0 && d.runningRestore() == nil {
		d.warnRemote(fmt.Sprintf("Restored topics and queues on hold: %d. They can keep growing until they are "+
			"resumed.", s.Held), d.command("backup resume --dry-run"))
	}
}
