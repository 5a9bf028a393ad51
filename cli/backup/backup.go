// Package backup implements the commands backup and remote.
package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/balsa-broker/balsa/cli/base"
	"github.com/balsa-broker/balsa/client/operations"
	"github.com/balsa-broker/balsa/cluster/api"
	"github.com/balsa-broker/balsa/internal/humanize"
)

// Command returns the commands of backups.
func Command() *cli.Command {
	return &cli.Command{
		Name: "backup", Usage: "back up the cluster to an object store, and restore it",
		Subcommands: []*cli.Command{
			createCommand(), listCommand(), statusCommand(), verifyCommand(), restoreCommand(), resumeCommand(),
			deleteCommand(),
		},
	}
}

// withAPI returns an action that makes all its requests with one client.
func withAPI(action func(*cli.Context, api.Client) error) cli.ActionFunc {
	return func(c *cli.Context) error {
		return base.WithAPI(c, func(client api.Client) error { return action(c, client) })
	}
}

func createCommand() *cli.Command {
	return &cli.Command{
		Name: "create", Usage: "back up the cluster now",
		Description: `The backup has all topics, queues, group offsets, users and settings, with everything that was
acknowledged before the command. It uploads only what the previous backup lacks. The brokers need balsa.remote.url.
With --wait, the command exits with 6 if the backup is partial: a partition had no leader, or the store lacks an
object. The setting balsa.backup.topics.exclude leaves topics and queues out.

Examples:
   balsa backup create --wait
   balsa backup create --vhost shop --wait`,
		Flags: base.APIFlags(
			&cli.StringFlag{Name: "vhost", Usage: "back up only the topics and queues of `VHOST`"},
			waitFlag(), timeoutFlag(), base.OutputFlag(),
		),
		Action: withAPI(func(c *cli.Context, client api.Client) error {
			create := client.CreateBackup
			if c.IsSet("vhost") {
				create = func(ctx context.Context) (*api.BackupJob, error) {
					return client.CreateVHostBackup(ctx, c.String("vhost"))
				}
			}
			if !c.Bool("wait") {
				job, err := create(c.Context)
				if err != nil {
					return err
				}
				return base.ShowLine(c, job, "the backup has started; follow it with %s", followCommand(c))
			}
			job, err := runJob(c, client, create)
			if err != nil {
				return err
			}
			return showCreated(c, job)
		}),
	}
}

func showCreated(c *cli.Context, job *api.BackupJob) error {
	b := job.Backup
	if job.State != api.JobDone || b == nil {
		return showFailure(c, job, fmt.Errorf("the backup failed: %s", cmp.Or(job.Error, job.State)))
	}
	err := base.ShowText(c, job, func(w io.Writer) error {
		fmt.Fprintf(w, "backup %s is %s: %s, %s, %s (%s uploaded)\n",
			b.ID+operations.BackupScope(b), operations.BackupState(b),
			humanize.Plural(b.Topics, "topic"), humanize.Plural(b.Queues, "queue"),
			humanize.Bytes(b.Bytes), humanize.Bytes(b.Uploaded))
		if b.ExcludedCount > 0 {
			fmt.Fprintln(w, "excluded:", base.OneLine(excludedText(b)))
		}
		var missing []api.BackupProblem
		for _, m := range b.Missing {
			missing = append(missing, api.BackupProblem{Topic: m.Topic, Partition: m.Partition, Problem: m.Reason})
		}
		return printProblems(w, missing, b.MissingCount)
	})
	if b.MissingCount > 0 {
		missing := humanize.Plural(b.MissingCount, "partition")
		return errors.Join(err, base.Errorf(base.ExitUnhealthy, "the backup lacks records of %s", missing))
	}
	return err
}

// excludedText names the first few topics and queues that a backup has left out.
func excludedText(b *api.Backup) string {
	shown := b.Excluded[:min(len(b.Excluded), 10)]
	text := strings.Join(shown, ", ")
	if more := b.ExcludedCount - len(shown); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}

func listCommand() *cli.Command {
	return &cli.Command{
		Name: "list", Usage: "list the backups in the object store, newest first",
		Description: `The list includes the backups of other clusters that use the same balsa.remote.url. SIZE is what a
restore downloads, which excludes tiered records. UPLOADED is what the backup added to the store. STATE is complete,
partial (it never had everything), damaged (this cluster has found that it lost objects later) or unreadable.

Examples:
   balsa backup list
   balsa backup list -o json | jq -r '.[0].id'`,
		Flags: base.APIFlags(
			&cli.StringFlag{Name: "cluster", Usage: "list only the backups of the cluster with this `ID`"},
			base.OutputFlag(),
		),
		Action: withAPI(func(c *cli.Context, client api.Client) error {
			list, err := client.Backups(c.Context, c.String("cluster"))
			if err != nil {
				return err
			}
			var rows [][]string
			for _, b := range list.Backups {
				rows = append(rows, []string{
					b.ID, timeText(b.Time), operations.BackupState(&b) + operations.BackupScope(&b),
					strconv.Itoa(b.Topics), strconv.Itoa(b.Queues),
					humanize.Bytes(b.Bytes), humanize.Bytes(b.Uploaded), b.Cluster,
				})
			}
			header := []string{"BACKUP", "TIME", "STATE", "TOPICS", "QUEUES", "SIZE", "UPLOADED", "CLUSTER"}
			return base.Show(c, append([]api.Backup{}, list.Backups...), header, rows)
		}),
	}
}

func statusCommand() *cli.Command {
	return &cli.Command{
		Name: "status", Usage: "show the schedule, the last backup, and work in progress",
		Description: `Examples:
   balsa backup status
   balsa backup status --wait    # until no backup or restore is running`,
		Flags: base.APIFlags(waitFlag(), timeoutFlag(), base.OutputFlag()),
		Action: withAPI(func(c *cli.Context, client api.Client) error {
			s, err := client.BackupStatus(c.Context)
			if err == nil && c.Bool("wait") {
				s, err = follow(c, client, func(s *api.BackupStatus) (string, error) { return runningText(s), nil })
			}
			if err != nil {
				return err
			}
			return base.ShowText(c, s, func(w io.Writer) error { return printStatus(w, s) })
		}),
	}
}

// runningText describes the first restore or job that has not ended. It is empty if there is none.
func runningText(s *api.BackupStatus) string {
	if r := s.Restore; r != nil && r.State == api.JobRunning {
		return restoreText(r)
	}
	for _, job := range s.Jobs {
		if !job.Ended() {
			return job.Kind + ": " + jobText(&job)
		}
	}
	return ""
}

func printStatus(w io.Writer, s *api.BackupStatus) error {
	if s.Unavailable != "" {
		_, err := fmt.Fprintln(w, base.OneLine(s.Unavailable))
		return err
	}
	describe := func(b *api.Backup) string {
		if b == nil {
			return "none"
		}
		age := max(0, time.Since(b.Time)).Truncate(time.Second)
		return fmt.Sprintf("%s (%s, %v ago)", b.ID, operations.BackupState(b), age)
	}
	schedule, retention := "only on request", "forever"
	if s.IntervalMillis > 0 {
		schedule = "every " + millisText(s.IntervalMillis)
	}
	if !s.Next.IsZero() {
		schedule += ", next at " + timeText(s.Next)
	}
	if s.RetentionMillis >= 0 {
		retention = millisText(s.RetentionMillis) + ", but the newest complete backup never expires"
	}
	rows := [][]string{{"schedule", schedule}, {"retention", retention}, {"last backup", describe(s.Last)}}
	if s.Last != nil && !s.Last.Complete() {
		rows = append(rows, []string{"last complete backup", describe(s.LastComplete)})
		for _, m := range s.Last.Missing[:min(len(s.Last.Missing), 3)] {
			rows = append(rows, []string{"missing", fmt.Sprintf("%s:%d: %s", m.Topic, m.Partition, m.Reason)})
		}
	}
	if s.Error != "" {
		rows = append(rows, []string{"last error", s.Error})
	}
	if len(s.Damaged) > 0 {
		rows = append(rows, []string{"damage", operations.BackupDamageText(s)})
	}
	rows = append(rows, settingRows(s)...)
	for _, job := range s.Jobs {
		if !job.Ended() {
			rows = append(rows, []string{job.Kind, jobText(&job)})
		}
	}
	var problems []api.BackupProblem
	if r := s.Restore; r != nil {
		state := r.State
		if state == api.JobRunning {
			state, problems = operations.BackupProgressText(r.Progress), r.Problems
		}
		text := fmt.Sprintf("%s from %s: %s", operations.RestoreSubject(r), r.Backup, state)
		rows = append(rows, []string{"restore", text})
		if r.LostCount > 0 {
			rows = append(rows, []string{"given up", lostText(r)})
			problems = append(problems, r.Lost...)
		}
	}
	if s.Held > 0 {
		rows = append(rows, []string{"topics and queues on hold", fmt.Sprintf("%d; see balsa backup resume", s.Held)})
	}
	return errors.Join(base.PrintTable(w, nil, rows), printProblems(w, problems, len(problems)))
}

// settingRows describes the exclusion and the rate limits, if there are any.
func settingRows(s *api.BackupStatus) (rows [][]string) {
	if s.ExcludeIgnored != "" {
		rows = append(rows, []string{"excluded", "nothing yet. " + s.ExcludeIgnored})
	} else if s.Exclude != "" {
		rows = append(rows, []string{"excluded", s.Exclude})
	}
	if s.UploadRate > 0 {
		rows = append(rows, []string{"upload limit", humanize.Bytes(s.UploadRate) + "/s for each broker"})
	}
	if s.DownloadRate > 0 {
		rows = append(rows, []string{"download limit", humanize.Bytes(s.DownloadRate) + "/s for each broker"})
	}
	return rows
}

func deleteCommand() *cli.Command {
	return &cli.Command{
		Name: "delete", Usage: "delete a backup before it expires", ArgsUsage: "BACKUP",
		Description: `BACKUP is the ID of a backup of this cluster, or of one that it has taken over. The other backups stay
complete. The command is refused while a backup, a verification or a restore is running.

Examples:
   balsa backup delete 20261226T193000Z-5f3a9c1e --dry-run`,
		Flags: base.APIFlags(base.RemovalFlags()...),
		Action: withAPI(func(c *cli.Context, client api.Client) error {
			effect := func(d *api.BackupDeletion) string { return d.Effect }
			err := checkAndChange(c, client.DeleteBackup, "deleted backup %s; a later sweep frees its space", effect)
			if e, ok := errors.AsType[*api.Error](err); ok && strings.HasPrefix(e.Reason, api.NoBackup) {
				return base.Errorf(base.ExitNotFound, "%s", e.Reason)
			}
			return err
		}),
	}
}

func verifyCommand() *cli.Command {
	return &cli.Command{
		Name: "verify", Usage: "check that a backup can be restored", ArgsUsage: "[BACKUP]",
		Description: `The brokers download what the backup needs and compare its checksums. BACKUP is an ID, or latest
for the newest complete backup, which is the default. If this cluster has no backup with a topic or a queue, latest
is the backup of another cluster that a restore would use. The command waits for the result, and exits with 6 if an
object is missing or damaged. This cluster then lists the backup as damaged until it is repaired.

Examples:
   balsa backup verify
   balsa backup verify 20261226T193000Z-5f3a9c1e`,
		Flags: base.APIFlags(timeoutFlag(), base.OutputFlag()),
		Action: withAPI(func(c *cli.Context, client api.Client) error {
			job, err := runJob(c, client, func(ctx context.Context) (*api.BackupJob, error) {
				return client.VerifyBackup(ctx, cmp.Or(c.Args().First(), api.LatestBackup))
			})
			if err != nil {
				return err
			}
			return showVerified(c, job)
		}),
	}
}

func showVerified(c *cli.Context, job *api.BackupJob) error {
	switch b := job.Backup; {
	case job.ProblemCount > 0:
		err := base.ShowText(c, job, func(w io.Writer) error { return printProblems(w, job.Problems, job.ProblemCount) })
		return errors.Join(err, base.Errorf(base.ExitUnhealthy, "the backup cannot be restored completely: %s",
			cmp.Or(base.OneLine(job.Error), humanize.Plural(job.ProblemCount, "problem"))))
	case job.State != api.JobDone || b == nil:
		return showFailure(c, job, fmt.Errorf("the verification failed: %s", cmp.Or(job.Error, job.State)))
	default:
		return base.ShowLine(c, job,
			"backup %s is valid and %s: %s, %s, of cluster %s", b.ID, operations.BackupState(b),
			humanize.Plural(b.Partitions, "partition"), humanize.Bytes(b.Bytes), b.Cluster)
	}
}
